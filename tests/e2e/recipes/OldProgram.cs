// The old program, which runs on Mono with the formatters and the WCF of .NET Framework.
//
//     export FORMATTER   writes the schemas that svcutil would, and prints the name of the one with the messages
//     send FORMATTER     prints the body type and the body of each sample
//     read FORMATTER     reads a body for each sample, and prints whether it is equal
using System;
using System.IO;
using System.Linq;
using System.Messaging;
using System.Runtime.Serialization;
using System.ServiceModel;
using System.ServiceModel.Channels;
using System.ServiceModel.Description;
using System.ServiceModel.Dispatcher;
using System.Xml;
using System.Xml.Schema;
using Shop;
using Message = System.ServiceModel.Channels.Message;

[ServiceContract]
public interface IOrders
{
    [OperationContract(IsOneWay = true)] void Place(Order order);
    [OperationContract(IsOneWay = true)] void Cancel(Order order);
    [OperationContract(IsOneWay = true)] void Refund(Refund refund);
    [OperationContract(IsOneWay = true)] void Keep(Line line);
    [OperationContract(IsOneWay = true)] void Browse(Page<Order> page);
    [OperationContract(IsOneWay = true)] void PlaceAll(Order[] orders);
    [OperationContract(IsOneWay = true)] void Rename(int id, string name, State state);
    [OperationContract(IsOneWay = true)] void Ping();
}

// The test takes the parameters from the formatter, and calls no method.
class Orders : IOrders
{
    public void Place(Order order) { }
    public void Cancel(Order order) { }
    public void Refund(Refund refund) { }
    public void Keep(Line line) { }
    public void Browse(Page<Order> page) { }
    public void PlaceAll(Order[] orders) { }
    public void Rename(int id, string name, State state) { }
    public void Ping() { }
}

// Mono has no MSMQ, so the client's channel encodes a call and frames it as netMsmqBinding does (MS-NMFMB 3.1.1.3).
class CapturingChannel : ChannelBase, IOutputChannel
{
    public static byte[] Sent;
    readonly EndpointAddress address;
    public CapturingChannel(ChannelManagerBase factory, EndpointAddress address) : base(factory) { this.address = address; }
    public EndpointAddress RemoteAddress { get { return address; } }
    public Uri Via { get { return address.Uri; } }
    public void Send(Message message) { Send(message, TimeSpan.Zero); }

    public void Send(Message message, TimeSpan timeout)
    {
        message.Headers.To = address.Uri;
        var stream = new MemoryStream();
        var frame = new BinaryWriter(stream);
        frame.Write(new byte[] { 0, 1, 0, 1, 4, 2 });
        frame.Write(Via.AbsoluteUri);
        frame.Write(new byte[] { 3, 7 });
        OldProgram.Encoder().WriteMessage(message, stream);
        Sent = stream.ToArray();
    }

    public IAsyncResult BeginSend(Message message, AsyncCallback done, object state) { throw new NotSupportedException(); }
    public IAsyncResult BeginSend(Message message, TimeSpan timeout, AsyncCallback done, object state) { throw new NotSupportedException(); }
    public void EndSend(IAsyncResult result) { }
    protected override void OnOpen(TimeSpan timeout) { }
    protected override IAsyncResult OnBeginOpen(TimeSpan timeout, AsyncCallback done, object state) { throw new NotSupportedException(); }
    protected override void OnEndOpen(IAsyncResult result) { }
    protected override void OnClose(TimeSpan timeout) { }
    protected override IAsyncResult OnBeginClose(TimeSpan timeout, AsyncCallback done, object state) { throw new NotSupportedException(); }
    protected override void OnEndClose(IAsyncResult result) { }
    protected override void OnAbort() { }
}

class CapturingFactory : ChannelFactoryBase<IOutputChannel>
{
    protected override IOutputChannel OnCreateChannel(EndpointAddress address, Uri via) { return new CapturingChannel(this, address); }
    protected override void OnOpen(TimeSpan timeout) { }
    protected override IAsyncResult OnBeginOpen(TimeSpan timeout, AsyncCallback done, object state) { throw new NotSupportedException(); }
    protected override void OnEndOpen(IAsyncResult result) { }
}

class CapturingTransport : IdleTransport
{
    public override BindingElement Clone() { return new CapturingTransport(); }
    public override bool CanBuildChannelFactory<T>(BindingContext context) { return typeof(T) == typeof(IOutputChannel); }
    public override IChannelFactory<T> BuildChannelFactory<T>(BindingContext context) { return (IChannelFactory<T>)(object)new CapturingFactory(); }
}

static class OldProgram
{
    static readonly Binding Binding = new CustomBinding(new BinaryMessageEncodingBindingElement(), new CapturingTransport());
    static readonly Lazy<EndpointDispatcher> Endpoint = new Lazy<EndpointDispatcher>(OpenHost);

    static void Main(string[] args)
    {
        string formatter = args[1];
        object[] samples = Samples.Of(formatter);
        if (args[0] == "export") Export(samples);
        foreach (object sample in samples)
        {
            if (args[0] == "send") Console.WriteLine(Send(formatter, sample));
            if (args[0] == "read") Console.WriteLine(Samples.Compare(sample, Read(formatter, sample, Console.ReadLine())));
        }
        // The host has threads of its own.
        Environment.Exit(0);
    }

    // Mono's svcutil cannot export, so this calls the exporters that it has on Windows.
    static void Export(object[] samples)
    {
        var contracts = new XsdDataContractExporter();
        var operations = new WsdlExporter();
        bool isService = samples[0] is Call;
        if (isService) operations.ExportContract(ContractDescription.GetContract(typeof(IOrders)));
        else contracts.Export(samples.Select(sample => sample.GetType()).ToList());
        int count = 0;
        foreach (XmlSchema schema in (isService ? operations.GeneratedXmlSchemas : contracts.Schemas).Schemas())
        {
            string name = count++ + ".xsd";
            using (var file = File.Create(name)) schema.Write(file);
            if (schema.TargetNamespace.EndsWith(isService ? "tempuri.org/" : "/Shop")) Console.WriteLine(name);
        }
    }

    static string Send(string formatter, object sample)
    {
        var message = new System.Messaging.Message { BodyStream = new MemoryStream() };
        var call = sample as Call;
        if (call != null)
        {
            IOrders client = new ChannelFactory<IOrders>(Binding, "net.msmq://bridge01/private/orders").CreateChannel();
            typeof(IOrders).GetMethod(call.Operation).Invoke(client, call.Values);
            message.BodyStream = new MemoryStream(CapturingChannel.Sent);
        }
        else if (formatter == "XmlMessageFormatter") new XmlMessageFormatter().Write(message, sample);
        else if (formatter == "BinaryMessageFormatter") new BinaryMessageFormatter().Write(message, sample);
        else new DataContractSerializer(sample.GetType()).WriteObject(message.BodyStream, sample);
        return message.BodyType + " " + Convert.ToBase64String(((MemoryStream)message.BodyStream).ToArray());
    }

    static object Read(string formatter, object sample, string base64)
    {
        var body = new MemoryStream(Convert.FromBase64String(base64));
        if (sample is Call) return Dispatch(new BinaryReader(body));
        if (formatter == "DataContractSerializer") return new DataContractSerializer(sample.GetType()).ReadObject(body);
        return new XmlMessageFormatter(new[] { sample.GetType() }).Read(new System.Messaging.Message { BodyStream = body });
    }

    // The steps of a dispatcher, with the host's own filter and formatter.
    static Call Dispatch(BinaryReader frame)
    {
        frame.ReadBytes(6);
        frame.ReadString();
        frame.ReadBytes(2);
        Message message = Encoder().ReadMessage(new MemoryStream(frame.ReadBytes((int)frame.BaseStream.Length)), int.MaxValue);
        if (!Endpoint.Value.AddressFilter.Match(message)) throw new EndpointNotFoundException(message.Headers.To.ToString());
        DispatchOperation operation = Endpoint.Value.DispatchRuntime.Operations.Single(it => it.Action == message.Headers.Action);
        object[] values = operation.Invoker.AllocateInputs();
        operation.Formatter.DeserializeRequest(message, values);
        string[] names = typeof(IOrders).GetMethod(operation.Name).GetParameters().Select(it => it.Name).ToArray();
        return new Call { Operation = operation.Name, Names = names, Values = values };
    }

    static EndpointDispatcher OpenHost()
    {
        var host = new ServiceHost(typeof(Orders));
        host.AddServiceEndpoint(typeof(IOrders), Binding, "net.msmq://localhost/private/old");
        host.Open();
        return host.ChannelDispatchers.Cast<ChannelDispatcher>().SelectMany(channel => channel.Endpoints).Single();
    }

    public static MessageEncoder Encoder()
    {
        var encoding = new BinaryMessageEncodingBindingElement();
        XmlDictionaryReaderQuotas.Max.CopyTo(encoding.ReaderQuotas);
        return encoding.CreateMessageEncoderFactory().Encoder;
    }
}
