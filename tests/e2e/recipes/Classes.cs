// The old program's classes and messages. The new service compiles the same file, without an edit.
using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Runtime.Serialization;
using System.Xml.Serialization;

namespace Shop
{
    public enum State { Open, [XmlEnum("is-paid")] Paid = 5, [XmlEnum("1")] Sent }

    [Flags]
    public enum Rights { Read = 1, Write = 2 }

    // Its data contract must not mislead the recipe for XmlMessageFormatter.
    [Serializable, DataContract, XmlInclude(typeof(Gift)), KnownType(typeof(Gift))]
    public class Line
    {
        string _item;
        [DataMember] public string Item { get { return _item; } set { _item = value; } }
        [DataMember(Name = "Cost"), XmlAttribute("unit price")] public decimal Price;
    }

    [Serializable, DataContract(Name = "Present"), XmlType("Wrapped")]
    public sealed class Gift : Line
    {
        string _item;
        [DataMember] public string Card { get { return _item; } set { _item = value; } }
    }

    // A data contract of this class has its private fields.
    [Serializable]
    public struct Weight
    {
        string _Unit;
        [XmlAttribute] public string Unit { get { return _Unit; } set { _Unit = value; } }
        [XmlText] public float Amount { get; set; }
    }

    [Serializable, DataContract]
    public class Order
    {
        List<Line> _lines;
        [DataMember(Order = 2)] public int Id { get; set; }
        [DataMember(Name = "Buyer"), XmlElement("Client")] public string Customer;
        [DataMember] public List<Line> Lines { get { return _lines ?? (_lines = new List<Line>()); } }
        [DataMember, XmlArray("Labels"), XmlArrayItem("Label")] public string[] Tags;
        [DataMember] public State State;
        [DataMember] public Rights Rights;
        [DataMember] public Weight Weight;
        [DataMember] public double Share;
        [DataMember] public DateTime Sent;
        [DataMember] public Guid? Key;
        [DataMember] public byte[] Seal;
        [DataMember, XmlElement("Pieces")] public int Count;
        [DataMember, XmlIgnore] public bool CountSpecified;
        [DataMember] public string Note;
        [DataMember, XmlIgnore] public bool NoteSpecified;
        // XmlSerializer writes both as empty elements.
        [DataMember] public TimeSpan Wait;
        [DataMember] public DateTimeOffset Due;
        public decimal Total { get { return Lines.Sum(line => line.Price); } }
    }

    [Serializable, DataContract]
    public class Page<T>
    {
        [DataMember] public int Number;
        [DataMember] public List<T> Items;
    }

    // It has no attributes, and System.Text.Json by itself writes it as {}.
    public class Refund
    {
        public string Reason;
        public readonly int Version = 2;
    }

    // It has no default constructor, and nothing public to set.
    [Serializable, DataContract]
    public class Receipt
    {
        [DataMember] readonly string _text;
        [DataMember] readonly Dictionary<string, int> _stock = new Dictionary<string, int> { { "tea", 2 } };
        public Receipt(string text) { _text = text; }
        public override string ToString() { return _text + _stock.Count; }
    }

    [Serializable, DataContract]
    public abstract class Document { [DataMember] public abstract int Number { get; set; } }

    // It keeps its date as text, in the way of each serializer.
    [Serializable, DataContract]
    public class Invoice : Document
    {
        [DataMember] string _day;
        [NonSerialized, XmlIgnore] public DateTime? Day;
        [DataMember, XmlIgnore] public List<KeyValuePair<string, int>> Rates;
        [DataMember] public override int Number { get; set; }
        public string DayText { get { return _day; } set { _day = value.Trim(); Parse(default(StreamingContext)); } }
        public int Year { get { return Day.HasValue ? Day.Value.Year : 0; } set { if (value == 0) throw new FormatException(); } }
        public bool ShouldSerializeYear() { return Day.HasValue; }
        [OnDeserialized] void Parse(StreamingContext context) { if (_day != null) Day = DateTime.Parse(_day); }
    }

    // The name of an operation, with its parameters.
    public class Call
    {
        public string Operation;
        public string[] Names;
        public object[] Values;
    }

    public static class Samples
    {
        public static object[] Of(string formatter)
        {
            var invoice = new Invoice { Number = 3, DayText = "2030-01-02" };
            if (formatter != "XmlMessageFormatter") invoice.Rates = new Dictionary<string, int> { { "tea", 7 } }.ToList();
            object[] common = { Rich(), Plain(), new[] { Rich(), Plain() }, Page(), invoice, new Invoice() };
            var refund = new Refund { Reason = "cold" };
            switch (formatter)
            {
                case "XmlMessageFormatter": return common.Concat(new object[] { refund, new List<Line> { Gift() } }).ToArray();
                case "DataContractSerializer": return common.Concat(new object[] { refund, new Receipt("paid") }).ToArray();
                case "BinaryMessageFormatter": return common.Concat(new object[] { Gift(), new Receipt("paid") }).ToArray();
            }
            return new object[]
            {
                Calling("Place", "order", Rich()),
                Calling("Cancel", "order", Plain()),
                Calling("Refund", "refund", refund),
                Calling("Keep", "line", Gift()),
                Calling("Browse", "page", Page()),
                Calling("PlaceAll", "orders", (object)new[] { Rich(), Plain() }),
                Calling("Rename", "id name state", 7, "a\rb", State.Paid),
                Calling("Ping", ""),
            };
        }

        static Call Calling(string operation, string names, params object[] values)
        {
            return new Call { Operation = operation, Names = names.Split(' ').Take(values.Length).ToArray(), Values = values };
        }

        static Gift Gift() { return new Gift { Item = "Cup", Price = 12m, Card = "For Zoë" }; }

        static Page<Order> Page() { return new Page<Order> { Number = 3, Items = new List<Order> { Rich() } }; }

        static Order Plain()
        {
            var order = new Order { Id = 8, State = State.Sent, Rights = Rights.Read, Share = double.NaN };
            order.Lines.Add(new Line());
            return order;
        }

        static Order Rich()
        {
            var order = new Order
            {
                Id = 7,
                Customer = " A & <B> ",
                Tags = new[] { "new", "" },
                State = State.Paid,
                Rights = Rights.Read | Rights.Write,
                Weight = new Weight { Unit = "kg", Amount = 19999.99f },
                Share = 0.1,
                Sent = new DateTime(2030, 1, 2, 3, 4, 5, DateTimeKind.Utc).AddTicks(6),
                Key = new Guid("0f8fad5b-d9cb-469f-a165-70867728950e"),
                Seal = new byte[] { 0, 255 },
                Count = 4,
                CountSpecified = true,
                Note = "fragile",
                NoteSpecified = true,
            };
            order.Lines.AddRange(new[] { new Line { Item = "Tea", Price = 3.50m }, Gift() });
            return order;
        }

        // Compares all fields, also the private ones. Returns the first difference, or "equal".
        public static string Compare(object expected, object actual)
        {
            return Difference(expected, actual, "") ?? "equal";
        }

        static string Difference(object expected, object actual, string path)
        {
            if (expected == null || actual == null || expected.GetType() != actual.GetType() || expected is IFormattable || expected is IConvertible)
            {
                return Equals(expected, actual) ? null : path + " is " + (actual ?? "null") + ", not " + (expected ?? "null");
            }
            if (expected is IEnumerable)
            {
                object[] left = ((IEnumerable)expected).Cast<object>().ToArray(), right = ((IEnumerable)actual).Cast<object>().ToArray();
                if (left.Length != right.Length) return path + " has " + right.Length + " items";
                return left.Zip(right, (one, other) => Difference(one, other, path + "[]")).FirstOrDefault(it => it != null);
            }
            var fields = new List<FieldInfo>();
            for (Type type = expected.GetType(); type != null; type = type.BaseType)
            {
                fields.AddRange(type.GetFields(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic));
            }
            return fields.Select(it => Difference(it.GetValue(expected), it.GetValue(actual), path + "." + it.Name)).FirstOrDefault(it => it != null);
        }
    }
}
