using System.Text;
using RabbitMQ.Client;
using RabbitMQ.Client.Events;

static class Consumer
{
    public static async Task StartAsync(IConnection connection, string queue)
    {
        IChannel channel = await connection.CreateChannelAsync();
        await channel.BasicQosAsync(prefetchSize: 0, prefetchCount: 100, global: false);
        var consumer = new AsyncEventingBasicConsumer(channel);
        consumer.ReceivedAsync += async (_, delivery) =>
        {
            // A message can arrive twice. Store its id with your result, and skip ids that you already have.
            string? id = delivery.BasicProperties.MessageId;
            string body = Encoding.UTF8.GetString(delivery.Body.Span);
            Console.WriteLine($"{id}: label {Text(delivery, "msmq-label")}, body {body}");
            await channel.BasicAckAsync(delivery.DeliveryTag, multiple: false);
        };
        await channel.BasicConsumeAsync(queue, autoAck: false, consumer);
    }

    // The client delivers text headers as bytes.
    static string? Text(BasicDeliverEventArgs delivery, string name) =>
        delivery.BasicProperties.Headers?.TryGetValue(name, out object? value) == true && value is byte[] bytes
            ? Encoding.UTF8.GetString(bytes)
            : null;
}
