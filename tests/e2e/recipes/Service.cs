// The new service. OPTIONS is the method of MsmqJson that the guide names, or "none" for bodies without a conversion.
//
//     read FORMATTER OPTIONS      reads a message for each sample, and prints whether it is equal
//     publish FORMATTER OPTIONS   prints the property type and the body of a message for each sample
//     resolve NAME...             prints the type that EasyNetQ finds for each name
using System.Reflection;
using System.Runtime.Serialization;
using System.Text;
using System.Text.Json;
using System.Xml;
using System.Xml.Linq;
using System.Xml.Serialization;
using Shop;

static class Service
{
    const string Contract = "http://tempuri.org/";
    static readonly XNamespace Soap = "http://www.w3.org/2003/05/soap-envelope";
    static readonly XNamespace Addressing = "http://www.w3.org/2005/08/addressing";

    sealed record Delivery(string Type, string Action, byte[] Body);

    static void Main(string[] args)
    {
        if (args[0] == "resolve")
        {
            Array.ForEach(args[1..], name => Console.WriteLine(Type.GetType(name, true)));
            return;
        }
        Assembly[] assemblies = [typeof(Order).Assembly];
        var options = (JsonSerializerOptions)typeof(MsmqJson).GetMethod(args[2])?.Invoke(null, [new JsonSerializerOptions(), assemblies]);
        foreach (object sample in Samples.Of(args[1]))
        {
            if (args[0] == "publish")
            {
                Console.WriteLine(JsonSerializer.Serialize(options is null ? WriteXml(args[1], sample) : WriteJson(sample, options)));
                continue;
            }
            var delivery = JsonSerializer.Deserialize<Delivery>(Console.ReadLine());
            object read = options is null ? ReadXml(args[1], sample, delivery.Body) : ReadJson(sample, delivery, options);
            Console.WriteLine(Samples.Compare(sample, read));
        }
    }

    // The type of a parameter in the contract.
    static Type Declared(object value) => value is Line ? typeof(Line) : value.GetType();

    static bool IsOneObject(Call call) => call.Values is [not Array];

    static object ReadJson(object sample, Delivery delivery, JsonSerializerOptions options)
    {
        JsonElement json = JsonDocument.Parse(delivery.Body).RootElement;
        if (sample is not Call call) return json.Deserialize(Declared(sample), options);
        object Parameter(string name, object value) => (IsOneObject(call) ? json : json.GetProperty(name)).Deserialize(Declared(value), options);
        return new Call { Operation = delivery.Action.Split('/')[^1], Names = call.Names, Values = [.. call.Names.Zip(call.Values, Parameter)] };
    }

    // A framework names the class. That does not show the operation if two take the same class, or if there is none.
    static Delivery WriteJson(object sample, JsonSerializerOptions options)
    {
        var call = sample as Call;
        object value = call is null ? sample : IsOneObject(call) ? call.Values[0] : call.Names.Zip(call.Values).ToDictionary();
        bool namesClass = call is null || IsOneObject(call) && value is not Order;
        string type = namesClass ? Declared(value).AssemblyQualifiedName : call.Operation;
        return new Delivery(type, null, JsonSerializer.SerializeToUtf8Bytes(value, Declared(value), options));
    }

    static object ReadXml(string formatter, object sample, byte[] body)
    {
        var stream = new MemoryStream(body);
        if (formatter == "XmlMessageFormatter") return new XmlSerializer(sample.GetType()).Deserialize(stream);
        if (sample is not Call call) return new DataContractSerializer(sample.GetType()).ReadObject(stream);
        using XmlReader reader = XmlDictionaryReader.CreateTextReader(stream, XmlDictionaryReaderQuotas.Max);
        reader.ReadToFollowing("Action", Addressing.NamespaceName);
        string operation = reader.ReadElementContentAsString().Split('/')[^1];
        reader.ReadToFollowing(operation, Contract);
        reader.Read();
        object Parameter(string name, object value) => new DataContractSerializer(Declared(value), name, Contract).ReadObject(reader);
        return new Call { Operation = operation, Names = call.Names, Values = [.. call.Names.Zip(call.Values, Parameter)] };
    }

    static Delivery WriteXml(string formatter, object sample)
    {
        var stream = new MemoryStream();
        if (sample is Call call) WriteEnvelope(stream, call);
        else if (formatter == "XmlMessageFormatter") new XmlSerializer(sample.GetType()).Serialize(stream, sample);
        else new DataContractSerializer(sample.GetType()).WriteObject(stream, sample);
        return new Delivery("", null, stream.ToArray());
    }

    static void WriteEnvelope(Stream stream, Call call)
    {
        using XmlWriter writer = XmlDictionaryWriter.CreateTextWriter(stream, new UTF8Encoding(false), false);
        writer.WriteStartElement("s", "Envelope", Soap.NamespaceName);
        var action = new XElement(Addressing + "Action", $"{Contract}IOrders/{call.Operation}");
        new XElement(Soap + "Header", action, new XElement(Addressing + "To", "net.amqp://localhost/amq.direct/orders")).WriteTo(writer);
        writer.WriteStartElement("Body", Soap.NamespaceName);
        writer.WriteStartElement(call.Operation, Contract);
        foreach ((string name, object value) in call.Names.Zip(call.Values))
        {
            new DataContractSerializer(Declared(value), name, Contract).WriteObject(writer, value);
        }
    }
}
