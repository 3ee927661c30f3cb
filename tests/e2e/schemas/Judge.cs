// Plays the old program and the new service, with nothing but .NET's own serializers.
//
//     export FOLDER   writes each case's schema into a folder of its own, and prints its samples as XML and as JSON
//     verify FILE     reads what the bridge has made of them, and prints each difference from the sample
using System.Collections;
using System.Reflection;
using System.Runtime.Serialization;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Xml;
using System.Xml.Schema;
using System.Xml.Serialization;

static class Judge
{
    static readonly Case[] Cases = [.. XmlClasses.Samples.Cases, .. Contracts.Samples.Cases];

    static void Main(string[] args)
    {
        if (args[0] == "export")
        {
            Console.WriteLine(JsonSerializer.Serialize(Cases.SelectMany(it => it.Export(args[1]))));
            return;
        }
        foreach (JsonNode result in JsonNode.Parse(File.ReadAllText(args[1])).AsArray())
        {
            Case subject = Cases.Single(it => it.Name == (string)result["case"]);
            object sample = subject.Samples[(int)result["sample"]];
            string body = (string)result["body"];
            string difference;
            try
            {
                difference = body.StartsWith('<') ? subject.CheckXml(sample, body) : subject.CheckJson(sample, body);
            }
            catch (Exception error)
            {
                difference = error.ToString();
            }
            Console.WriteLine(difference is null ? "equal" : $"{subject.Name}: {difference} in {body}");
        }
    }
}

// The messages of one queue.
sealed record Case(string Name, params object[] Samples)
{
    public bool IsContract { get; init; }
    // The type that both programs declare, if it is not that of each sample.
    public Type Declared { get; init; }
    public bool PreservesReferences { get; init; }
    // Whether the schema shows enough for the JSON to equal that of System.Text.Json.
    public bool HasSameJson { get; init; } = true;

    // The only setting that the manual asks for, and only for XmlSerializer.
    JsonSerializerOptions Options(JsonSerializerDefaults defaults = JsonSerializerDefaults.General)
    {
        var options = new JsonSerializerOptions(defaults);
        if (!IsContract)
        {
            options.Converters.Add(new JsonStringEnumConverter());
        }
        return options;
    }

    Type TypeOf(object sample) => Declared ?? sample.GetType();

    public IEnumerable<object> Export(string root)
    {
        Type[] types = [.. Samples.Select(TypeOf).Distinct()];
        (XmlSchema[] schemas, string main) = IsContract ? ExportContracts(types) : ExportClasses(types);
        Directory.CreateDirectory(Path.Combine(root, Name));
        string PathOf(XmlSchema schema) => $"{Name}/schema{Array.IndexOf(schemas, schema)}.xsd";
        foreach (XmlSchema schema in schemas)
        {
            using FileStream file = File.Create(Path.Combine(root, PathOf(schema)));
            schema.Write(file);
        }
        string path = PathOf(schemas.Single(schema => (schema.TargetNamespace ?? "") == main));
        return Samples.Select((sample, index) =>
            new { @case = Name, sample = index, schema = path, xml = WriteXml(sample), json = WriteJson(sample) });
    }

    static (XmlSchema[], string) ExportClasses(Type[] types)
    {
        var schemas = new XmlSchemas();
        var importer = new XmlReflectionImporter();
        XmlTypeMapping[] mappings = [.. types.Select(type => importer.ImportTypeMapping(type))];
        Array.ForEach(mappings, new XmlSchemaExporter(schemas).ExportTypeMapping);
        return ([.. schemas.Cast<XmlSchema>()], mappings[0].Namespace ?? "");
    }

    static (XmlSchema[], string) ExportContracts(Type[] types)
    {
        var exporter = new XsdDataContractExporter();
        exporter.Export(types);
        return ([.. exporter.Schemas.Schemas().Cast<XmlSchema>()], exporter.GetRootElementName(types[0]).Namespace);
    }

    string WriteXml(object sample)
    {
        var stream = new MemoryStream();
        if (IsContract)
        {
            var settings = new DataContractSerializerSettings { PreserveObjectReferences = PreservesReferences };
            new DataContractSerializer(TypeOf(sample), settings).WriteObject(stream, sample);
        }
        else
        {
            new XmlSerializer(TypeOf(sample)).Serialize(stream, sample);
        }
        return Encoding.UTF8.GetString(stream.ToArray());
    }

    // As a plain client writes it; and in camel case, without nulls, with quoted numbers, and in reverse order.
    string[] WriteJson(object sample)
    {
        JsonSerializerOptions unusual = Options(JsonSerializerDefaults.Web);
        unusual.DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull;
        unusual.NumberHandling = JsonNumberHandling.WriteAsString;
        JsonNode reversed = Reversed(JsonSerializer.SerializeToNode(sample, TypeOf(sample), unusual));
        string plain = JsonSerializer.Serialize(sample, TypeOf(sample), Options());
        return sample is IHasObjects ? [plain] : [plain, reversed.ToJsonString()];
    }

    static JsonNode Reversed(JsonNode node) => node switch
    {
        JsonObject members => new JsonObject(members.Reverse().Select(it => KeyValuePair.Create(it.Key, Reversed(it.Value)))),
        JsonArray items => new JsonArray([.. items.Select(Reversed)]),
        _ => node?.DeepClone(),
    };

    public string CheckJson(object sample, string json)
    {
        JsonNode own = JsonSerializer.SerializeToNode(sample, TypeOf(sample), Options());
        if (HasSameJson && !JsonNode.DeepEquals(JsonNode.Parse(own.ToJsonString()), JsonNode.Parse(json)))
        {
            return $"System.Text.Json writes {own.ToJsonString()}";
        }
        return Difference(sample, JsonSerializer.Deserialize(json, TypeOf(sample), Options()), "");
    }

    public string CheckXml(object sample, string xml)
    {
        var stream = new MemoryStream(Encoding.UTF8.GetBytes(xml));
        // XmlMessageFormatter reads with these settings.
        object read = IsContract
            ? new DataContractSerializer(TypeOf(sample)).ReadObject(stream)
            : new XmlSerializer(TypeOf(sample)).Deserialize(
                new XmlTextReader(stream) { WhitespaceHandling = WhitespaceHandling.Significant });
        return Difference(sample, read, "");
    }

    // Returns the path of the first difference, or null.
    static string Difference(object expected, object actual, string path)
    {
        if (actual is JsonElement element)
        {
            actual = element.Deserialize(expected.GetType());
        }
        if (expected?.GetType() != actual?.GetType())
        {
            return $"{path} is {actual ?? "null"}, not {expected ?? "null"}";
        }
        IEnumerable<string> differences = (expected, actual) switch
        {
            (null, _) => [],
            (DateTime one, DateTime other) => [one == other && one.Kind == other.Kind ? null : $"{path} is {other:O}"],
            (DateTimeOffset one, DateTimeOffset other) => [one.EqualsExact(other) ? null : $"{path} is {other:O}"],
            (decimal one, decimal other) => [one == other && one.Scale == other.Scale ? null : $"{path} is {other}"],
            (IConvertible or IFormattable, _) => [expected.Equals(actual) ? null : $"{path} is {actual}"],
            (ICollection one, ICollection other) when one.Count != other.Count => [$"{path} has {other.Count} items"],
            (IDictionary one, IDictionary other) =>
                one.Keys.Cast<object>().Select(key => Difference(one[key], other[key], $"{path}[{key}]")),
            (IEnumerable one, IEnumerable other) =>
                one.Cast<object>().Zip(other.Cast<object>(), (left, right) => Difference(left, right, $"{path}[]")),
            _ => expected.GetType().GetProperties(BindingFlags.Public | BindingFlags.Instance)
                .Select(it => Difference(it.GetValue(expected), it.GetValue(actual), $"{path}.{it.Name}")),
        };
        return differences.FirstOrDefault(difference => difference is not null);
    }
}

// A member of the type object has no type in the schema, so a quoted number in it is a string.
interface IHasObjects;
