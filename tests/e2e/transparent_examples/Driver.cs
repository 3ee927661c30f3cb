// Replaces the example's Program.cs, which needs NuGet. A message is a line of JSON, with bytes as {"hex": "..."}.
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;

switch (args)
{
    case ["consume", var file, var key, .. var trusted]:
        var spy = new SpyKey(KeyFiles.PrivateKey(key));
        var consumer = new Consumer(spy, [.. trusted.Select(KeyFiles.Certificate)]);
        foreach (string line in File.ReadLines(file))
        {
            spy.WasUsed = false;
            Print(new { answer = Answer(consumer, JsonElement.Parse(line)), unwrapped = spy.WasUsed });
        }
        break;
    case ["publish", var key, var label, var text, .. var rest]:
        Signer? signer = rest is [] ? null : KeyFiles.Signer(rest[0], rest[1], rest.ElementAtOrDefault(2));
        var (headers, body) = Publisher.Seal(KeyFiles.PublicKey(key), label, Encoding.UTF8.GetBytes(text), signer);
        Print(new { headers = headers.ToDictionary(pair => pair.Key, pair => Write(pair.Value)), body = Write(body) });
        break;
}

static object Answer(Consumer consumer, JsonElement delivery)
{
    var fields = delivery.GetProperty("headers").EnumerateObject();
    var headers = fields.ToDictionary(field => field.Name, field => Read(field.Value));
    try
    {
        Verified message = consumer.Open(headers, (byte[])Read(delivery.GetProperty("body"))!);
        return new { version = message.Version, label = message.Label, body = Convert.ToHexStringLower(message.Body) };
    }
    catch (RefusedException refusal) when (refusal.InnerException is null)
    {
        return refusal.Message;
    }
}

// Returns the type that RabbitMQ.Client delivers, after Program.cs has unpacked BinaryTableValue.
static object? Read(JsonElement value) => value.ValueKind switch
{
    JsonValueKind.Object => Convert.FromHexString(value.GetProperty("hex").GetString()!),
    JsonValueKind.Number => value.GetInt64(),
    JsonValueKind.Null => null,
    _ => value.GetBoolean(),
};

static object? Write(object? value) => value is byte[] bytes ? new { hex = Convert.ToHexStringLower(bytes) } : value;

static void Print(object value) => Console.WriteLine(JsonSerializer.Serialize(value));

sealed class SpyKey(RSA key) : RSA
{
    public bool WasUsed { get; set; }

    public override int KeySize => key.KeySize;

    public override byte[] Decrypt(byte[] data, RSAEncryptionPadding padding)
    {
        WasUsed = true;
        return key.Decrypt(data, padding);
    }

    public override RSAParameters ExportParameters(bool includePrivateParameters) => throw new NotSupportedException();

    public override void ImportParameters(RSAParameters parameters) => throw new NotSupportedException();
}
