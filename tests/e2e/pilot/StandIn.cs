// A fake of the parts of System.Messaging that the scripts use, with the real names, values, defaults and exceptions.
// The queues themselves are in queue_manager.rs.
using System;
using System.Collections;
using System.Collections.Generic;
using System.ComponentModel;
using System.IO;
using System.Net;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace Mqbridge
{
    // Each request and response consists of length-prefixed JSON and a length-prefixed body.
    public static class QueueManager
    {
        static readonly Lazy<Stream> Connection = new(() =>
        {
            var client = new TcpClient(AddressFamily.InterNetwork) { NoDelay = true };
            client.Connect(IPEndPoint.Parse(Environment.GetEnvironmentVariable("STAND_IN")));
            return client.GetStream();
        });

        public static string Ask(string call, string name) => Call(new { call, name }).Fields["value"]?.ToJsonString();

        internal static (JsonNode Fields, byte[] Body) Call(object request, byte[] body = null)
        {
            foreach (var part in new[] { JsonSerializer.SerializeToUtf8Bytes(request), body ?? new byte[0] })
            {
                Connection.Value.Write(BitConverter.GetBytes(part.Length));
                Connection.Value.Write(part);
            }
            var reader = new BinaryReader(Connection.Value);
            var fields = JsonNode.Parse(reader.ReadBytes(reader.ReadInt32()));
            body = reader.ReadBytes(reader.ReadInt32());
            if (fields["error"] != null) throw new System.Messaging.MessageQueueException((string)fields["error"]);
            return (fields, body);
        }
    }

    public static class Mqrt
    {
        // The descriptor is JSON here: .NET reads real ones only on Windows.
        public static int MQGetQueueSecurity(string formatName, int information, byte[] descriptor, int length, out int needed)
        {
            var entries = JsonNode.Parse(QueueManager.Ask("settings", formatName))["access"];
            needed = entries == null ? 0 : Encoding.UTF8.GetBytes(entries.ToJsonString(), descriptor);
            return entries == null ? unchecked((int)0xC00E0025) : 0;
        }
    }

    public record Account(string Value)
    {
        // MS-DTYP 2.4.2.2.
        public Account(byte[] sid, int offset) : this($"S-{sid[offset]}-{sid[offset + 7]}")
        {
            for (var at = 0; at < sid[offset + 1]; at++) Value += $"-{BitConverter.ToUInt32(sid, offset + 8 + 4 * at)}";
        }

        public Account Translate(Type target) => new(Value switch
        {
            "S-1-1-0" => "Jeder",
            "S-1-5-7" => "ANONYMOUS-ANMELDUNG",
            "S-1-5-21-1-2-3-1104" => "CORP\\alice",
            "S-1-5-21-1-2-3-1105" => "CORP\\mqbridge",
            "CORP\\mqbridge" or "mqbridge@corp.example" or "WIN01\\mqbridge-test" => "S-1-5-21-1-2-3-1105",
            _ => throw new SystemException("no such account"),
        });
    }
}

namespace System.Messaging
{
    using static Mqbridge.QueueManager;

    [Flags]
    public enum AcknowledgeTypes
    {
        None = 0, PositiveArrival = 1, PositiveReceive = 2, NotAcknowledgeReachQueue = 4, FullReachQueue = 5,
        NegativeReceive = 8, NotAcknowledgeReceive = 12, FullReceive = 14,
    }
    public enum Acknowledgment
    {
        None = 0, ReachQueue = 2, Receive = 0x4000,
        BadDestinationQueue = 0x8000, Purged, ReachQueueTimeout, QueueExceedMaximumSize, AccessDenied, HopCountExceeded,
        BadSignature, BadEncryption, CouldNotEncrypt, NotTransactionalQueue, NotTransactionalMessage,
        QueueDeleted = 0xC000, QueuePurged, ReceiveTimeout,
    }
    public enum EncryptionAlgorithm { None = 0, Rc2 = 0x6602, Rc4 = 0x6801 }
    public enum EncryptionRequired { None, Optional, Body }
    public enum HashAlgorithm { None = 0, Md2 = 0x8001, Md4, Md5, Sha, Mac, Sha256 = 0x800C, Sha384, Sha512 }
    public enum MessagePriority { Lowest, VeryLow, Low, Normal, AboveNormal, High, VeryHigh, Highest }
    [Flags]
    public enum MessageQueueAccessRights { ReceiveMessage = 3, WriteMessage = 4, ReceiveJournalMessage = 10 }
    public enum MessageQueueErrorCode
    {
        IOTimeout = unchecked((int)0xC00E001B), UnsupportedFormatNameOperation = unchecked((int)0xC00E0020),
        AccessDenied = unchecked((int)0xC00E0025), InsufficientResources = unchecked((int)0xC00E0027),
        NoInternalUserCertificate = unchecked((int)0xC00E002F), CorruptedSecurityData = unchecked((int)0xC00E0030),
        UnsupportedOperation = unchecked((int)0xC00E006A), QueueExists = unchecked((int)0xC00E0005),
        SharingViolation = unchecked((int)0xC00E0009),
    }
    public enum MessageQueueTransactionType { None = 0, Automatic = 1, Single = 3 }

    public class MessageQueueException : ExternalException
    {
        internal MessageQueueException(string code) : base("Message Queuing reports an error.") =>
            MessageQueueErrorCode = Enum.Parse<MessageQueueErrorCode>(code);
        public MessageQueueErrorCode MessageQueueErrorCode { get; }
    }

    public class Message
    {
        static readonly TimeSpan Infinite = TimeSpan.FromSeconds(uint.MaxValue);

        // The properties that were set explicitly. Only these are passed to MSMQ, which has defaults for the others.
        internal readonly Dictionary<string, object> Given = new();
        // Null unless the message was received.
        internal MessagePropertyFilter Filter;
        // The body that MSMQ gets. A stream replaces it when the message is sent.
        internal byte[] Bytes = new byte[0];
        internal int Type;
        bool hasBody;
        object body;
        Stream stream;

        public AcknowledgeTypes AcknowledgeType { get => Get(AcknowledgeTypes.None); set => Set(value); }
        public Acknowledgment Acknowledgment => Received<Acknowledgment>();
        public MessageQueue AdministrationQueue { get => Get<MessageQueue>(null); set => Given[nameof(AdministrationQueue)] = value; }
        public int AppSpecific { get => Get(0); set => Set(value); }
        public bool AttachSenderId { get => Get(true); set => Set(value); }
        public bool Authenticated => Received<bool>();
        public string CorrelationId { get => Get(""); set => Set(value == "" ? value : Normalized(value)); }
        public EncryptionAlgorithm EncryptionAlgorithm { get => Get(EncryptionAlgorithm.Rc2); set => Set(Defined(value)); }
        public byte[] Extension { get => Get(new byte[0]); set => Set(value); }
        public IMessageFormatter Formatter { get; set; }
        // The default reported on .NET Framework 4.7 and older, although Windows signs with its own default.
        public HashAlgorithm HashAlgorithm { get => Get(HashAlgorithm.Md5); set => Set(Defined(value)); }
        public string Id => Get($"{Guid.Empty}\\0");
        public string Label { get => Get(""); set => Set(value); }
        public MessagePriority Priority { get => Get(MessagePriority.Normal); set => Set(Defined(value)); }
        public bool Recoverable { get => Get(false); set => Set(value); }
        public MessageQueue ResponseQueue { get => Get<MessageQueue>(null); set => Given[nameof(ResponseQueue)] = value; }
        public byte[] SenderCertificate { get => Get(new byte[0]); set => Set(value); }
        public byte[] SenderId => Received<byte[]>();
        public TimeSpan TimeToBeReceived { get => Get(Infinite); set => Set(value); }
        public TimeSpan TimeToReachQueue { get => Get(Infinite); set => Set(value); }
        public bool UseAuthentication { get => Get(false); set => Set(value); }
        public bool UseDeadLetterQueue { get => Get(false); set => Set(value); }
        public bool UseEncryption { get => Get(false); set => Set(value); }
        public bool UseJournalQueue { get => Get(false); set => Set(value); }

        public object Body
        {
            get => Filter == null ? body : throw new InvalidOperationException("The stand-in's formatters do not read.");
            set => (hasBody, body) = (true, value);
        }

        // Until Body or BodyStream is set, reading this makes an empty stream the body, whatever a formatter has written.
        public Stream BodyStream
        {
            get
            {
                Demand(nameof(Body));
                stream ??= hasBody || Filter != null ? new MemoryStream(Bytes) : new MemoryStream();
                hasBody = true;
                return stream;
            }
            set => (hasBody, stream) = (value != null, value);
        }

        public int BodyType
        {
            get
            {
                Demand(nameof(Body));
                return hasBody || Filter != null ? Type : 0;
            }
            set => Type = value;
        }

        internal void PrepareToSend()
        {
            if (hasBody && body != null) (Formatter ??= new XmlMessageFormatter()).Write(this, body);
            if (!hasBody || stream == null) return;
            stream.Position = 0;
            stream.ReadExactly(Bytes = new byte[stream.Length]);
        }

        void Demand(string name)
        {
            if (Filter?.Has(name) == false) throw new InvalidOperationException($"The filter did not ask for {name}.");
        }

        T Get<T>(T otherwise, [CallerMemberName] string name = "")
        {
            Demand(name);
            return Given.TryGetValue(name, out var value) ? (T)value : otherwise;
        }

        T Received<T>([CallerMemberName] string name = "") =>
            Filter != null ? Get<T>(default, name) : throw new InvalidOperationException($"Only a received message has {name}.");

        void Set(object value, [CallerMemberName] string name = "") => Given[name] = value ?? throw new ArgumentNullException(name);

        static T Defined<T>(T value) where T : struct, Enum => Enum.IsDefined(value) ? value : throw new InvalidEnumArgumentException();

        static string Normalized(string id) =>
            id.Split('\\') is [var guid, var number] && Guid.TryParse(guid, out var source) && int.TryParse(number, out var ordinal)
                ? $"{source}\\{ordinal}"
                : throw new InvalidOperationException("An id is a GUID, a backslash and a number.");
    }

    public interface IMessageFormatter
    {
        void Write(Message message, object obj);
    }

    public class XmlMessageFormatter : IMessageFormatter
    {
        public void Write(Message message, object obj)
        {
            var xml = $"<?xml version=\"1.0\"?>\r\n<string>{(string)obj}</string>";
            (message.BodyStream, message.BodyType) = (new MemoryStream(Encoding.UTF8.GetBytes(xml)), 0);
        }
    }

    public class ActiveXMessageFormatter : IMessageFormatter
    {
        // Unlike the other formatters, it writes a string without going through BodyStream.
        public void Write(Message message, object obj) => (message.Bytes, message.Type) = (Encoding.Unicode.GetBytes((string)obj), 31);
    }

    public class BinaryMessageFormatter : IMessageFormatter
    {
        // MS-NRBF: header, one string, end.
        public void Write(Message message, object obj)
        {
            var writer = new BinaryWriter(new MemoryStream());
            writer.Write(Convert.FromHexString("0001000000FFFFFFFF01000000000000000601000000"));
            writer.Write((string)obj);
            writer.Write((byte)11);
            (message.BodyStream, message.BodyType) = (writer.BaseStream, 0x300);
        }
    }

    public class MessagePropertyFilter
    {
        public bool AcknowledgeType = true, Acknowledgment = true, AdministrationQueue = true, Body = true, Id = true, Label = true;
        public bool AppSpecific, CorrelationId, Extension, Priority, SenderCertificate, SenderId, TimeToBeReceived;
        public bool Authenticated, EncryptionAlgorithm, HashAlgorithm, UseEncryption;

        internal bool Has(string name) => GetType().GetField(name)?.GetValue(this) is true;
        internal MessagePropertyFilter Copy() => (MessagePropertyFilter)MemberwiseClone();
    }

    public class MessageQueueTransaction : IDisposable
    {
        internal bool Pending;
        public void Begin() => Pending = Pending ? throw new InvalidOperationException("The transaction has begun.") : true;
        public void Commit() => End(Pending ? "commit" : throw new InvalidOperationException("The transaction has not begun."));

        public void Dispose()
        {
            if (Pending) End("abort");
        }

        void End(string call)
        {
            Pending = false;
            Ask(call, "");
        }
    }

    public class MessageQueue : IEnumerable
    {
        readonly bool isExclusive;
        bool isReading;

        public MessageQueue(string path) => FormatName = path.Replace("FormatName:", "");
        public MessageQueue(string path, bool sharedModeDenyReceive) : this(path) => isExclusive = sharedModeDenyReceive;
        public string FormatName { get; }
        public MessagePropertyFilter MessageReadPropertyFilter { get; } = new();

        JsonNode Settings => JsonNode.Parse(Ask("settings", FormatName));
        public bool Authenticate => (bool?)Settings["authenticate"] ?? false;
        public EncryptionRequired EncryptionRequired => Enum.Parse<EncryptionRequired>((string)Settings["privacy"] ?? "Optional");
        public long MaximumJournalSize => uint.MaxValue;
        public long MaximumQueueSize
        {
            get => (long?)Settings["quota"] ?? uint.MaxValue;
            set => Call(new { call = "quota", name = FormatName, kilobytes = value });
        }
        public string MulticastAddress => null;
        public bool Transactional => (bool?)Settings["transactional"] ?? false;
        public bool UseJournalQueue
        {
            get => (bool?)Settings["journal"] ?? false;
            set => Ask(value ? "journal" : "no journal", FormatName);
        }

        public static MessageQueue Create(string path, bool transactional)
        {
            Call(new { call = "create", name = path, transactional });
            return new MessageQueue(path);
        }

        public static void Delete(string path) => Ask("delete", path);
        public void SetPermissions(string user, MessageQueueAccessRights rights) => Call(new { call = "allow", name = FormatName, user, rights });
        public void Close()
        {
            if (isReading) Ask("close", FormatName);
            isReading = false;
        }

        // A peek opens the queue with receive access, until Close.
        public Message PeekById(string id, TimeSpan timeout)
        {
            isReading = true;
            Call(new { call = "peek", name = FormatName, id });
            return new Message();
        }

        public Message Peek(TimeSpan timeout)
        {
            Ask(isExclusive ? "open exclusively" : "peek", FormatName);
            isReading = true;
            return GetAllMessages().Length > 0 ? new Message() : throw new MessageQueueException("IOTimeout");
        }

        public Message[] GetAllMessages() => new Message[int.Parse(Ask("count", FormatName))];
        public IEnumerator GetEnumerator() => throw new InvalidOperationException("PowerShell has unrolled a queue.");

        public void Send(object obj) => Post((Message)obj, false);

        public void Send(object obj, MessageQueueTransaction transaction) => Post((Message)obj, transaction.Pending);

        public void Send(object obj, MessageQueueTransactionType transactionType)
        {
            var single = transactionType == MessageQueueTransactionType.Single;
            Post((Message)obj, single);
            if (single) Ask("commit", "");
        }

        void Post(Message m, bool transactional)
        {
            m.PrepareToSend();
            var request = new
            {
                call = "send", name = FormatName, transactional,
                m.AcknowledgeType, m.AppSpecific, m.CorrelationId, m.Extension, BodyType = m.Type,
                m.Label, m.Priority, m.Recoverable, m.UseAuthentication, m.UseDeadLetterQueue, m.UseEncryption, m.UseJournalQueue,
                EncryptionAlgorithm = m.Given.GetValueOrDefault(nameof(m.EncryptionAlgorithm)),
                HashAlgorithm = m.Given.GetValueOrDefault(nameof(m.HashAlgorithm)),
                AdministrationQueue = m.AdministrationQueue?.FormatName,
                ResponseQueue = m.ResponseQueue?.FormatName,
                TimeToBeReceived = (uint)m.TimeToBeReceived.TotalSeconds,
                TimeToReachQueue = (uint)m.TimeToReachQueue.TotalSeconds,
            };
            m.Given[nameof(m.Id)] = (string)Call(request, m.Bytes).Fields["value"];
        }

        public Message ReceiveById(string id, TimeSpan timeout) => Take(id, timeout);

        public Message Receive(TimeSpan timeout) => Take(null, timeout);

        Message Take(string id, TimeSpan timeout)
        {
            var (fields, body) = Call(new { call = "receive", name = FormatName, id, wait = timeout > TimeSpan.Zero });
            var m = new Message
            {
                Filter = MessageReadPropertyFilter.Copy(),
                Bytes = body,
                Type = (int)fields["BodyType"],
                AcknowledgeType = (AcknowledgeTypes)(int)fields["AcknowledgeType"],
                AdministrationQueue = (string)fields["AdministrationQueue"] is string admin ? new MessageQueue(admin) : null,
                AppSpecific = (int)fields["AppSpecific"],
                Extension = Convert.FromBase64String((string)fields["Extension"]),
                Label = (string)fields["Label"] ?? "",
                Priority = (MessagePriority)(int)fields["Priority"],
                TimeToBeReceived = TimeSpan.FromSeconds((uint)fields["TimeToBeReceived"]),
            };
            m.Given[nameof(m.Acknowledgment)] = (Acknowledgment)(int)fields["Acknowledgment"];
            m.Given[nameof(m.EncryptionAlgorithm)] = (EncryptionAlgorithm)(int)fields["EncryptionAlgorithm"];
            m.Given[nameof(m.HashAlgorithm)] = (HashAlgorithm)(int)fields["HashAlgorithm"];
            foreach (var name in new[] { nameof(m.Authenticated), nameof(m.UseEncryption) }) m.Given[name] = (bool)fields[name];
            foreach (var name in new[] { nameof(m.CorrelationId), nameof(m.Id) }) m.Given[name] = (string)fields[name];
            foreach (var name in new[] { nameof(m.SenderCertificate), nameof(m.SenderId) })
                m.Given[name] = Convert.FromBase64String((string)fields[name] ?? "");
            return m;
        }
    }
}
