using System.Text;
using RabbitMQ.Client;

static class Publisher
{
    public static async Task PublishAsync(IConnection connection, string queue, string text)
    {
        // With these options, publishing waits for RabbitMQ's confirm, and throws if the queue does not exist.
        await using IChannel channel = await connection.CreateChannelAsync(
            new CreateChannelOptions(publisherConfirmationsEnabled: true, publisherConfirmationTrackingEnabled: true));
        var properties = new BasicProperties
        {
            Persistent = true,                     // becomes a recoverable message
            MessageId = Guid.NewGuid().ToString(), // lets the bridge recognise a redelivery
            Headers = new Dictionary<string, object?> { ["msmq-label"] = "receipt" },
        };
        await channel.BasicPublishAsync("", queue, mandatory: true, properties, Encoding.UTF8.GetBytes(text));
    }
}
