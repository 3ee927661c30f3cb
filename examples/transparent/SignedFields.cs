using System.Text;
using static System.Buffers.Binary.BinaryPrimitives;

// The fields in msmq-signed-headers, which is a UserMessage packet without its content (MS-MQMQ 2.2.20).
sealed class SignedFields
{
    readonly byte[] packet, label, properties, connector, destinations;
    readonly Dictionary<int, Guid> hosts;
    int position;

    public Guid Source { get; }
    public string? Destination { get; }
    public string? Admin { get; }
    public string? Response { get; }
    public byte[] CorrelationId { get; }
    public byte[] AppSpecific { get; }
    public string Label { get; }

    public SignedFields(byte[] packet)
    {
        this.packet = packet;
        // BaseHeader (2.2.19.1).
        byte priority = Bits(Take(16)[2], 0, 3);
        // UserHeader (2.2.19.2).
        Source = new Guid(Take(16));
        hosts = new() { [2] = Source, [3] = new Guid(Take(16)) };
        Take(12); // time limit, sent time and message id
        int flags = ReadInt32LittleEndian(Take(4));
        Destination = Queue(Bits(flags, 10, 3));
        Admin = Queue(Bits(flags, 13, 3));
        Response = Bits(flags, 16, 3) == 1 ? Admin : Queue(Bits(flags, 16, 3));
        connector = Bits(flags, 22, 1) == 1 ? Take(16) : [];
        // MessagePropertiesHeader (2.2.19.3).
        byte acks = Bits(Take(1)[0], 0, 4);
        byte labelLength = Take(1)[0];
        byte[] messageClass = Take(2);
        CorrelationId = Take(20);
        byte[] bodyType = Take(4);
        AppSpecific = Take(4);
        Take(24); // sizes and algorithms
        label = TakeAndAlign(2 * labelLength);
        Label = label is [] ? "" : FromWide(label);
        byte delivery = Bits(flags, 5, 2);
        byte journal = Bits(flags, 8, 2);
        properties = [.. Source.ToByteArray(), delivery, priority, journal, acks, .. messageClass, .. bodyType];
        // The first list of the MultiQueueFormatHeader (2.2.20.2).
        destinations = Bits(flags, 23, 1) == 1 ? Take(ReadInt32LittleEndian(Take(12)) - 12) : [];
    }

    // Yields each version with the signed bytes after the body (2.5). A signature does not state its version.
    public IEnumerable<(string Version, byte[] Suffix)> Suffixes(byte[] extension)
    {
        // The specification leaves open how GUIDs are spelt, and whether absent fields and alignment are hashed.
        byte[][] labels = label is [] ? [[], new byte[2]] : [label];
        byte[][] connectors = connector is [] ? [[], new byte[16]] : [connector];
        byte[][] lists = destinations is [] ? [[]] : [destinations, destinations[..^2]];
        var starts =
            from text in labels
            from upper in new[] { false, true }
            select ((byte[])[.. text, .. QueueBytes(Response, upper), .. QueueBytes(Admin, upper)], upper);
        foreach ((byte[] start, bool upper) in starts)
        {
            foreach (byte[] guid in connectors)
            {
                yield return ("2.0", [.. start, .. properties, .. guid, .. QueueBytes(Destination, upper)]);
                foreach (byte[] list in lists)
                {
                    yield return ("3.0", [.. start, .. extension, .. list, .. properties, .. guid]);
                }
            }
        }
        // Last, so that the stronger of two signatures counts.
        foreach ((byte[] start, _) in starts)
        {
            yield return ("1.0", start);
        }
    }

    string? Queue(int kind) => kind switch
    {
        0 => null,
        5 => $"PUBLIC={new Guid(Take(16))}",
        6 => PrivateQueue(new Guid(Take(16))),
        7 => "DIRECT=" + FromWide(TakeAndAlign(ReadUInt16LittleEndian(Take(2)))),
        _ => PrivateQueue(hosts[kind]),
    };

    string PrivateQueue(Guid host)
    {
        // Kind 4 is on the host of the administration queue, which precedes it.
        hosts[4] = host;
        return $@"PRIVATE={host}\{ReadUInt32LittleEndian(Take(4)):x8}";
    }

    byte[] Take(int size) => packet[position..(position += size)];

    byte[] TakeAndAlign(int size)
    {
        byte[] field = Take(size);
        position += -position & 3;
        return field;
    }

    static byte Bits(int value, int first, int count) => (byte)((value >> first) & ((1 << count) - 1));

    static byte[] QueueBytes(string? name, bool upper)
    {
        if (name is null)
        {
            return [];
        }
        bool isDirect = name.StartsWith("DIRECT=", StringComparison.Ordinal);
        return Encoding.Unicode.GetBytes((upper && !isDirect ? name.ToUpperInvariant() : name) + '\0');
    }

    // Fields are hashed without their lengths, so text after a NUL could hide the next field.
    static string FromWide(byte[] field) =>
        Encoding.Unicode.GetString(field).Split('\0') is [string text, ""] ? text : throw new InvalidDataException();
}
