// Classes for XmlSerializer, as programs with System.Messaging have them.
using System.ComponentModel;
using System.Text.Json.Serialization;
using System.Xml.Serialization;

namespace XmlClasses;

static class Samples
{
    const string Awkward = " Zoë & <Чай> \"🍵\"\n\t";
    static readonly Line Tea = new() { Item = "Tea", Count = 2, Price = 3.50m };
    static readonly Gift Present = new() { Item = "Cup", Card = "For you" };

    public static readonly Case[] Cases =
    [
        new("order",
            new Order { Id = 7, Customer = Awkward, Lines = [Tea] },
            new Order { Id = 8, Customer = "", Lines = [] },
            new Order { Id = 9, Lines = [Tea, null, Present] }),
        new("numbers",
            new Numbers(),
            new Numbers
            {
                Byte = 255, Signed = -128, Short = short.MinValue, Long = long.MinValue, Unsigned = ulong.MaxValue,
                Decimal = 79228162514264337593543950335m, Double = 1e300, Float = 0.1f, Flag = true, Letter = 'ß',
            },
            new Numbers { Decimal = -0.0000000000000000000000000001m, Double = 5e-324, Float = float.MaxValue },
            new Numbers { Decimal = 70.00m, Double = 0.1 + 0.2, Long = 9007199254740993 }),
        new("nullables",
            new Nullables { Initialized = null },
            new Nullables { Count = 0, Amount = 1.10m, Due = new DateTime(2030, 1, 2), State = State.Paid, Text = "" },
            new Nullables { Counts = [1, null], Initialized = " " }),
        new("dates",
            new Dates(),
            new Dates
            {
                Sent = new DateTime(2030, 12, 31, 23, 59, 59, DateTimeKind.Utc).AddTicks(1234567),
                Day = new DateTime(2030, 2, 28), Zoned = new DateTimeOffset(2030, 1, 1, 0, 30, 0, TimeSpan.FromHours(-9.5)),
                Wait = new TimeSpan(1, 2, 3, 4, 5), Only = new DateOnly(2028, 2, 29), Clock = new TimeOnly(23, 1, 2),
            },
            new Dates { Sent = DateTime.MaxValue, Wait = TimeSpan.MinValue }) { HasSameJson = false },
        new("bytes",
            new Bytes { Id = Guid.Parse("0f8fad5b-d9cb-469f-a165-70867728950e"), Data = [0, 1, 255], Hash = [0xab, 0] },
            new Bytes { Data = [], Others = [Guid.Empty], Parts = [[1], []] }),
        new("enumerations",
            new Enumerations(),
            new Enumerations { State = State.Paid, Rights = Rights.Read | Rights.Write, History = [State.Open] }),
        new("attributes",
            new Attributes { Id = 7, Label = Awkward, Sizes = [1, 2], Total = new() { Currency = "EUR", Value = 9.90m } },
            new Attributes { State = State.Paid, Note = new() { Language = "de", Value = "Käse" } },
            new Attributes { Note = new() }),
        new("namespaces", new Invoice { Number = 1, Code = "a", To = new() { Town = "Köln" }, Tags = ["x"], Stamp = "s" }),
        new("unqualified", new Parcel { Weight = 3, Content = [Tea] }),
        new("lists",
            new Lists { Matrix = [[1, 2], [], null, [3]], Boxes = [[Tea]], Notes = ["a"], Named = [5] },
            new Lists { Matrix = [], Notes = ["a", "", "c"], Words = [null, ""] },
            new Lists()),
        new("only-a-list", new Batch { Entry = [Tea] }, new Batch()),
        new("only-strings", new Memo { Line = ["a"] }),
        new("list-as-root", new List<Line> { Tea, Present }, new List<Line>()),
        new("inheritance",
            new Drawing { Main = new Circle { Name = "c", Radius = 1.5 }, Others = [new Square { Side = 2 }, new Circle()] }),
        new("derived-root", new Circle { Radius = 2 }, new Square { Name = "s" }) { Declared = typeof(Shape) },
        new("several-classes",
            new Order { Id = 1, Customer = "a", Lines = [] }, new Cancellation { Id = 1, Reason = State.Paid }, Tea, Present),
        new("optional",
            new Optional(),
            new Optional { Retries = 0, Mode = "slow", Level = 1, Discount = 5, DiscountSpecified = true })
        {
            HasSameJson = false,
        },
        new("tree", new Node { Name = "a", Children = [new() { Children = [new() { Name = "c", Children = [] }] }] }),
        new("renamed", new Renamed { UnitPrice = 1.5m, Id = 2 }),
        new("choice",
            new Contact { Item = "110", ItemElementName = Way.Phone },
            new Contact { Item = "a@example.com", ItemElementName = Way.Mail }),
        new("objects", new Setting { Value = 5, More = ["a", true, 1.5, 1L << 40, null] }),
        new("structure", new Route { Start = new() { X = 1, Y = -1 }, Stops = [new()] }),
    ];
}

public enum State { Open = 1, Paid = 5 }

[Flags]
public enum Rights { Read = 1, Write = 2 }

[XmlInclude(typeof(Gift)), JsonDerivedType(typeof(Gift), "Gift")]
public class Line
{
    public string Item { get; set; }
    public int Count { get; set; }
    public decimal Price { get; set; }
}

public class Gift : Line
{
    public string Card { get; set; }
}

public class Order
{
    public int Id { get; set; }
    public string Customer { get; set; }
    public List<Line> Lines { get; set; }
}

public class Cancellation
{
    public int Id { get; set; }
    public State Reason { get; set; }
}

public class Numbers
{
    public byte Byte { get; set; }
    public sbyte Signed { get; set; }
    public short Short { get; set; }
    public long Long { get; set; }
    public ulong Unsigned { get; set; }
    public decimal Decimal { get; set; }
    public double Double { get; set; }
    public float Float { get; set; }
    public bool Flag { get; set; }
    public char Letter { get; set; }
    [XmlElement(DataType = "integer")] public string Huge { get; set; } = "123456789012345678901234567890";
}

public class Nullables
{
    public int? Count { get; set; }
    public decimal? Amount { get; set; }
    public DateTime? Due { get; set; }
    public State? State { get; set; }
    public string Text { get; set; }
    public int?[] Counts { get; set; }
    [XmlElement(IsNullable = true)] public string Initialized { get; set; } = "initial";
}

public class Dates
{
    public DateTime Sent { get; set; }
    [XmlElement(DataType = "date")] public DateTime Day { get; set; }
    public DateTimeOffset Zoned { get; set; }
    public TimeSpan Wait { get; set; }
    public DateOnly Only { get; set; }
    public TimeOnly Clock { get; set; }
}

public class Bytes
{
    public Guid Id { get; set; }
    public byte[] Data { get; set; }
    [XmlElement(DataType = "hexBinary")] public byte[] Hash { get; set; }
    public Guid[] Others { get; set; }
    public byte[][] Parts { get; set; }
}

public class Enumerations
{
    public State State { get; set; } = State.Open;
    public Rights Rights { get; set; }
    public State[] History { get; set; }
}

public class Money
{
    [XmlAttribute] public string Currency { get; set; }
    [XmlText] public decimal Value { get; set; }
}

public class Note
{
    [XmlAttribute("xml:lang"), JsonPropertyName("lang")] public string Language { get; set; }
    [XmlText] public string Value { get; set; }
}

public class Attributes
{
    [XmlAttribute] public int Id { get; set; }
    [XmlAttribute] public string Label { get; set; }
    [XmlAttribute] public State State { get; set; } = State.Open;
    [XmlAttribute] public int[] Sizes { get; set; }
    public Money Total { get; set; }
    public Note Note { get; set; }
}

[XmlType(Namespace = "urn:people")]
public class Address
{
    public string Town { get; set; }
}

[XmlRoot("invoice", Namespace = "urn:shop")]
public class Invoice
{
    [XmlAttribute(Namespace = "urn:audit")] public string Stamp { get; set; }
    [XmlElement(Order = 2)] public int Number { get; set; }
    [XmlElement(Order = 1, Namespace = "urn:codes")] public string Code { get; set; }
    [XmlElement(Order = 0)] public Address To { get; set; }
    [XmlArray(Order = 3, Namespace = "urn:tags")] public string[] Tags { get; set; }
}

[XmlRoot(Namespace = "urn:post")]
public class Parcel
{
    [XmlElement(Form = System.Xml.Schema.XmlSchemaForm.Unqualified)] public int Weight { get; set; }
    public Line[] Content { get; set; }
}

public class Lists
{
    public int[][] Matrix { get; set; }
    public Line[][] Boxes { get; set; }
    public string[] Words { get; set; }
    [XmlElement] public List<string> Notes { get; set; } = [];
    [XmlArrayItem("Number")] public int[] Named { get; set; }
}

public class Batch
{
    [XmlElement] public List<Line> Entry { get; set; } = [];
}

// Its schema looks like that of a data contract's collection.
public class Memo
{
    [XmlElement] public string[] Line { get; set; }
}

[XmlInclude(typeof(Circle)), XmlInclude(typeof(Square))]
[JsonDerivedType(typeof(Circle), "Circle"), JsonDerivedType(typeof(Square), "Square")]
public abstract class Shape
{
    [XmlAttribute] public string Name { get; set; }
}

public class Circle : Shape
{
    public double Radius { get; set; }
}

public class Square : Shape
{
    public int Side { get; set; }
}

public class Drawing
{
    public Shape Main { get; set; }
    [XmlArrayItem(typeof(Circle)), XmlArrayItem(typeof(Square))] public List<Shape> Others { get; set; }
}

public class Optional
{
    [DefaultValue(3)] public int Retries { get; set; } = 3;
    [DefaultValue("fast")] public string Mode { get; set; } = "fast";
    [XmlAttribute, DefaultValue(2)] public int Level { get; set; } = 2;
    public int Discount { get; set; }
    [XmlIgnore] public bool DiscountSpecified { get; set; }
}

public class Node
{
    public string Name { get; set; }
    public List<Node> Children { get; set; }
}

public class Renamed
{
    [XmlElement("Unit Price"), JsonPropertyName("Unit Price")] public decimal UnitPrice { get; set; }
    [XmlElement("id"), JsonPropertyName("id")] public int Id { get; set; }
}

[XmlType(IncludeInSchema = false)]
public enum Way { Phone, Mail }

public class Contact
{
    [XmlElement("Phone"), XmlElement("Mail"), XmlChoiceIdentifier("ItemElementName")] public string Item { get; set; }
    [XmlIgnore] public Way ItemElementName { get; set; }
}

public class Setting : IHasObjects
{
    public object Value { get; set; }
    public object[] More { get; set; }
}

public struct Point
{
    public int X { get; set; }
    public int Y { get; set; }
}

public class Route
{
    public Point Start { get; set; }
    public Point[] Stops { get; set; }
}
