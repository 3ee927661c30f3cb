// The Windows program: it writes an order and reads the receipt, with the formatters of System.Messaging.
// Mono has the formatters but no MSMQ, so standard output and input replace MessageQueue.Send and Receive.
//
//     mcs -r:System.Messaging Shop.cs
//     mono Shop.exe xml|binary > order
//     mono Shop.exe receipt < receipt
using System;
using System.IO;
using System.Messaging;

[Serializable]
public class Order
{
    public int Id { get; set; }
    public string Customer { get; set; }
}

public class Receipt
{
    public int OrderId { get; set; }
    public string Text { get; set; }
}

static class Shop
{
    static void WriteOrder(IMessageFormatter formatter)
    {
        var message = new Message();
        formatter.Write(message, new Order { Id = 7, Customer = "Zoë & Co" });
        message.BodyStream.Position = 0;
        message.BodyStream.CopyTo(Console.OpenStandardOutput());
    }

    static void ReadReceipt()
    {
        var body = new MemoryStream();
        Console.OpenStandardInput().CopyTo(body);
        body.Position = 0;
        var formatter = new XmlMessageFormatter(new[] { typeof(Receipt) });
        var receipt = (Receipt)formatter.Read(new Message { BodyStream = body });
        Console.WriteLine("order {0}: {1}", receipt.OrderId, receipt.Text);
    }

    static int Main(string[] arguments)
    {
        switch (string.Join(" ", arguments))
        {
            case "xml": WriteOrder(new XmlMessageFormatter()); return 0;
            case "binary": WriteOrder(new BinaryMessageFormatter()); return 0;
            case "receipt": ReadReceipt(); return 0;
            default: Console.Error.WriteLine("usage: Shop.exe xml|binary|receipt"); return 2;
        }
    }
}
