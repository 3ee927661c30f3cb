// Connects Consumer and Publisher to the queues of transparent routes.
using System.Text;
using RabbitMQ.Client;
using RabbitMQ.Client.Events;
using RabbitMQ.Client.Exceptions;

try
{
    switch (args)
    {
        case ["consume", var queue, var key, .. { Length: > 0 } trusted]:
            var consumer = new Consumer(KeyFiles.PrivateKey(key), [.. trusted.Select(KeyFiles.Certificate)]);
            await ConsumeAsync(queue, consumer);
            return 0;
        case ["publish", var queue, var key, var label, var text, .. { Length: 0 or 2 or 3 } rest]:
            Signer? signer = rest is [] ? null : KeyFiles.Signer(rest[0], rest[1], rest.ElementAtOrDefault(2));
            var (headers, body) = Publisher.Seal(KeyFiles.PublicKey(key), label, Encoding.UTF8.GetBytes(text), signer);
            await PublishAsync(queue, headers, body);
            return 0;
        default:
            Console.Error.WriteLine("""
                usage: dotnet run -- consume QUEUE PRIVATE_KEY TRUSTED_CERT...
                       dotnet run -- publish QUEUE MACHINE_PUBLIC_KEY LABEL TEXT [SIGNING_KEY CERT [SID]]
                """);
            return 2;
    }
}
catch (Exception error) when (error is KeyFileException or PublishException)
{
    Console.Error.WriteLine(error.Message);
    return 1;
}

static Task<IConnection> ConnectAsync()
{
    string uri = Environment.GetEnvironmentVariable("RABBIT_URI") ?? "amqp://guest:guest@127.0.0.1:5672/%2f";
    return new ConnectionFactory { Uri = new Uri(uri) }.CreateConnectionAsync();
}

// With these options, publishing waits for RabbitMQ's confirm, and throws if the queue does not exist.
static Task<IChannel> CreateChannelAsync(IConnection connection) => connection.CreateChannelAsync(
    new CreateChannelOptions(publisherConfirmationsEnabled: true, publisherConfirmationTrackingEnabled: true));

static async Task ConsumeAsync(string queue, Consumer consumer)
{
    await using IConnection connection = await ConnectAsync();
    await using IChannel channel = await CreateChannelAsync(connection);
    string refused = queue + ".refused";
    await channel.QueueDeclareAsync(refused, durable: true, exclusive: false, autoDelete: false);
    await channel.BasicQosAsync(prefetchSize: 0, prefetchCount: 100, global: false);
    var subscription = new AsyncEventingBasicConsumer(channel);
    subscription.ReceivedAsync += async (_, delivery) =>
    {
        // The client delivers text headers as byte[], and binary ones as BinaryTableValue.
        var headers = delivery.BasicProperties.Headers?.ToDictionary(
            header => header.Key, header => header.Value is BinaryTableValue binary ? binary.Bytes : header.Value);
        try
        {
            Verified message = consumer.Open(headers ?? [], delivery.Body.ToArray());
            string text = Encoding.UTF8.GetString(message.Body);
            Console.WriteLine($"signature {message.Version}, label {message.Label}, body {text}");
        }
        catch (RefusedException reason)
        {
            // A reject would destroy the message unless its queue has a dead-letter exchange.
            var properties = new BasicProperties(delivery.BasicProperties) { Persistent = true, Expiration = null, UserId = null };
            await channel.BasicPublishAsync("", refused, mandatory: true, properties, delivery.Body);
            Console.WriteLine($"moved a message to {refused}: {reason.Message}");
        }
        await channel.BasicAckAsync(delivery.DeliveryTag, multiple: false);
    };
    await channel.BasicConsumeAsync(queue, autoAck: false, subscription);
    await Task.Delay(Timeout.Infinite);
}

static async Task PublishAsync(string queue, Dictionary<string, object?> headers, byte[] body)
{
    await using IConnection connection = await ConnectAsync();
    await using IChannel channel = await CreateChannelAsync(connection);
    var properties = new BasicProperties
    {
        Persistent = true,                     // becomes a recoverable message
        MessageId = Guid.NewGuid().ToString(), // lets the bridge recognise a redelivery
        // The client would send byte[] as text.
        Headers = headers.ToDictionary(
            header => header.Key, header => header.Value is byte[] bytes ? new BinaryTableValue(bytes) : header.Value),
    };
    await channel.BasicPublishAsync("", queue, mandatory: true, properties, body);
}
