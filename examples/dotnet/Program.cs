// A consumer and a publisher for the queues of the bridge.
using RabbitMQ.Client;

if (args is not (["consume", _] or ["publish", _, _]))
{
    Console.Error.WriteLine("usage: dotnet run -- consume QUEUE | publish QUEUE TEXT");
    return 2;
}

string uri = Environment.GetEnvironmentVariable("RABBIT_URI") ?? "amqp://guest:guest@127.0.0.1:5672/%2f";
await using IConnection connection = await new ConnectionFactory { Uri = new Uri(uri) }.CreateConnectionAsync();
if (args[0] == "consume")
{
    await Consumer.StartAsync(connection, args[1]);
    await Task.Delay(Timeout.Infinite);
}
else
{
    await Publisher.PublishAsync(connection, args[1], args[2]);
}
return 0;
