// Classes for DataContractSerializer.
using System.Runtime.Serialization;
using System.Text.Json.Serialization;

namespace Contracts;

static class Samples
{
    static readonly Line Tea = new() { Item = " Zoë & <Чай>\r\n", Count = 2, Price = 3.50m };
    static readonly Gift Present = new() { Item = "Cup", Card = "For you" };
    static readonly Person Anna = new() { Name = "Anna" };
    static readonly Order Full = new() { Id = 9, Customer = "Cup", Lines = [Tea, null, Present, Tea, Present] };

    static Case Contract(string name, params object[] samples) => new($"contract-{name}", samples) { IsContract = true };

    public static readonly Case[] Cases =
    [
        Contract("order", new Order { Id = 7, Lines = [Tea] }, new Order { Customer = "", Lines = [] }, new Order(), Full),
        Contract("numbers",
            new Numbers(),
            new Numbers { Long = long.MinValue, Unsigned = ulong.MaxValue, Decimal = 70.00m, Double = 1e-7, Letter = 'ß' }),
        Contract("nullables", new Nullables(), new Nullables { Count = 0, Due = DateTime.MaxValue, Counts = [1, null] }),
        Contract("dates",
            new Dates(),
            new Dates
            {
                Sent = new DateTime(2030, 12, 31, 23, 59, 59, DateTimeKind.Utc).AddTicks(1234560),
                Zoned = new DateTimeOffset(2030, 1, 1, 0, 30, 0, 120, TimeSpan.FromHours(5.75)),
                Wait = -new TimeSpan(400, 2, 3, 4, 5),
            }),
        Contract("bytes",
            new Bytes { Id = Guid.Parse("0f8fad5b-d9cb-469f-a165-70867728950e"), Data = [0, 255], Link = new("urn:a:b") },
            new Bytes { Data = [] }),
        Contract("enumerations",
            new Enumerations(),
            new Enumerations { Plain = Plain.Third, Numbered = Numbered.Negative, Rights = Rights.Read | Rights.Delete }),
        Contract("lists",
            new Lists { Matrix = [[1, 2], [], null], Words = ["a"], Tags = ["x", null], Kinds = [Plain.Second] },
            new Lists { Matrix = [], Words = [] }),
        Contract("dictionaries",
            new Dictionaries
            {
                Stock = new() { ["tea"] = 1, ["a \"b\""] = 2 }, ByNumber = new() { [7] = Present, [-1] = null },
                ByKind = new() { [Plain.Third] = [1] }, Named = new() { [Guid.Empty] = "a" }, Pair = new("k", 1),
            },
            new Dictionaries { Stock = [] }),
        Contract("list-as-root", new List<Line> { Tea }, new List<Line>()),
        Contract("derived-root", Present, Tea) with { Declared = typeof(Line) },
        Contract("several-classes", Full, new Cancellation { Id = 1, Refund = 2.5m }, Anna),
        Contract("order-of-members", new Ordered { Zebra = 1, Apple = 2, Mango = 3, UnitPrice = 4 }),
        Contract("omitted-defaults", new Sparse { Count = 0, Text = null }, new Sparse { Kind = Plain.Third }),
        Contract("shared-objects", new Deal { Buyer = Anna, Payer = Anna, Witnesses = [Anna, new()] }),
        Contract("preserved-references", Full, new Dictionaries { Named = new() { [Guid.Empty] = "k" }, Stock = new() { ["k"] = 1 } })
            with { PreservesReferences = true },
        Contract("without-attributes", new Poco { Id = 1, Old = new() { Name = "n" }, Page = new() { Items = [Tea] } }),
        Contract("no-namespace", new Outer { Inner = new() { Ids = [1] } }),
        Contract("no-namespace-at-root", new MoreBare { Ids = [1], Name = "n" }) with { Declared = typeof(Bare) },
    ];
}

public enum Plain { First, Second, Third }

public enum Numbered { Zero, Ten = 10, Negative = -3 }

[Flags]
public enum Rights { Read = 1, Write = 2, Delete = 16 }

[DataContract, KnownType(typeof(Gift)), JsonDerivedType(typeof(Gift), "Gift")]
public class Line
{
    [DataMember] public string Item { get; set; }
    [DataMember] public int Count { get; set; }
    [DataMember] public decimal Price { get; set; }
}

// The schema of the base class does not import this namespace.
[DataContract(Namespace = "urn:gifts")]
public class Gift : Line
{
    [DataMember] public string Card { get; set; }
}

[DataContract]
public class Order
{
    [DataMember(IsRequired = true)] public int Id { get; set; }
    [DataMember] public string Customer { get; set; }
    [DataMember] public List<Line> Lines { get; set; }
}

[DataContract]
public class Cancellation
{
    [DataMember] public int Id { get; set; }
    [DataMember] public decimal Refund { get; set; }
}

[DataContract]
public class Numbers
{
    [DataMember] public long Long { get; set; }
    [DataMember] public ulong Unsigned { get; set; }
    [DataMember] public decimal Decimal { get; set; }
    [DataMember] public double Double { get; set; }
    [DataMember] public bool Flag { get; set; }
    [DataMember] public char Letter { get; set; }
}

[DataContract]
public class Nullables
{
    [DataMember] public int? Count { get; set; }
    [DataMember] public DateTime? Due { get; set; }
    [DataMember] public List<int?> Counts { get; set; }
}

[DataContract]
public class Dates
{
    [DataMember] public DateTime Sent { get; set; }
    [DataMember] public DateTimeOffset Zoned { get; set; }
    [DataMember] public TimeSpan Wait { get; set; }
}

[DataContract]
public class Bytes
{
    [DataMember] public Guid Id { get; set; }
    [DataMember] public byte[] Data { get; set; }
    [DataMember] public Uri Link { get; set; }
}

[DataContract]
public class Enumerations
{
    [DataMember] public Plain Plain { get; set; }
    [DataMember] public Numbered Numbered { get; set; }
    [DataMember] public Rights Rights { get; set; }
}

[CollectionDataContract(ItemName = "Tag")]
public class Tags : List<string>;

[DataContract]
public class Lists
{
    [DataMember] public int[][] Matrix { get; set; }
    [DataMember] public List<string> Words { get; set; }
    [DataMember] public Tags Tags { get; set; }
    [DataMember] public Plain[] Kinds { get; set; }
}

[CollectionDataContract(ItemName = "Entry", KeyName = "Id", ValueName = "Name")]
public class Names : Dictionary<Guid, string>;

[DataContract]
public class Dictionaries
{
    [DataMember] public Dictionary<string, int> Stock { get; set; }
    [DataMember] public Dictionary<int, Line> ByNumber { get; set; }
    [DataMember] public Dictionary<Plain, int[]> ByKind { get; set; }
    [DataMember] public Names Named { get; set; }
    [DataMember] public KeyValuePair<string, int> Pair { get; set; }
}

[DataContract(Namespace = "urn:base")]
public class OrderedBase
{
    [DataMember] public int Zebra { get; set; }
}

[DataContract(Name = "Sorted")]
public class Ordered : OrderedBase
{
    [DataMember(Order = 2)] public int Apple { get; set; }
    [DataMember(Order = 1)] public int Mango { get; set; }
    [DataMember(Name = "Unit Price"), JsonPropertyName("Unit Price")] public int UnitPrice { get; set; }
}

[DataContract]
public class Sparse
{
    [DataMember(EmitDefaultValue = false)] public int Count { get; set; } = 5;
    [DataMember(EmitDefaultValue = false)] public string Text { get; set; } = "initial";
    [DataMember(EmitDefaultValue = false)] public Plain Kind { get; set; }
    [DataMember(EmitDefaultValue = false)] public DateTime Sent { get; set; }
    [DataMember(EmitDefaultValue = false)] public Guid Id { get; set; }
    [DataMember(EmitDefaultValue = false)] public bool Flag { get; set; }
}

[DataContract(IsReference = true)]
public class Person
{
    [DataMember] public string Name { get; set; }
}

[DataContract]
public class Deal
{
    [DataMember] public Person Buyer { get; set; }
    [DataMember] public Person Payer { get; set; }
    [DataMember] public Person[] Witnesses { get; set; }
}

[Serializable]
public class Old
{
    public string Name { get; set; }
}

public class Page<T>
{
    public List<T> Items { get; set; }
}

public class Poco
{
    public int Id { get; set; }
    public Old Old { get; set; }
    public Page<Line> Page { get; set; }
}

[DataContract(Namespace = ""), KnownType(typeof(MoreBare)), JsonDerivedType(typeof(MoreBare), "MoreBare")]
public class Bare
{
    [DataMember] public int[] Ids { get; set; }
}

[DataContract(Namespace = "")]
public class MoreBare : Bare
{
    [DataMember] public string Name { get; set; }
}

[DataContract]
public class Outer
{
    [DataMember] public Bare Inner { get; set; }
}
