using static System.Buffers.Binary.BinaryPrimitives;

// The fields in msmq-signed-headers, which is a UserMessage packet without its content (MS-MQMQ 2.2.20).
sealed class SignedFields
{
    readonly byte[] packet, label, extension, properties, connector;
    readonly byte[][] lists;
    readonly bool isResponseAdmin;
    readonly Dictionary<int, Guid> hosts;
    int position;

    public Guid Source { get; }
    public SignedQueue Destination { get; }
    public SignedQueue Admin { get; }
    public SignedQueue Response { get; }
    public byte[] CorrelationId { get; }
    public byte[] AppSpecific { get; }
    public string Label { get; }

    public SignedFields(byte[] packet, byte[] extension)
    {
        (this.packet, this.extension) = (packet, extension);
        // BaseHeader (2.2.19.1).
        byte priority = Bits(Take(16)[2], 0, 3);
        // UserHeader (2.2.19.2).
        Source = new Guid(Take(16));
        hosts = new() { [2] = Source, [3] = new Guid(Take(16)) };
        Take(12); // time limit, sent time and message id
        int flags = ReadInt32LittleEndian(Take(4));
        Destination = Queue(Bits(flags, 10, 3));
        Admin = Queue(Bits(flags, 13, 3));
        isResponseAdmin = Bits(flags, 16, 3) == 1;
        Response = isResponseAdmin ? Admin : Queue(Bits(flags, 16, 3));
        connector = Bits(flags, 22, 1) == 1 ? Take(16) : [];
        // MessagePropertiesHeader (2.2.19.3).
        byte acks = Bits(Take(1)[0], 0, 4);
        byte labelLength = Take(1)[0];
        byte[] messageClass = Take(2);
        CorrelationId = Take(20);
        byte[] bodyType = Take(4);
        AppSpecific = Take(4);
        Take(24); // sizes and algorithms
        label = Take(2 * labelLength);
        Align();
        Label = label is [] ? "" : SignedQueue.FromWide(label);
        byte delivery = Bits(flags, 5, 2);
        byte journal = Bits(flags, 8, 2);
        properties = [.. Source.ToByteArray(), delivery, priority, journal, acks, .. messageClass, .. bodyType];
        // The three lists of the MultiQueueFormatHeader (2.2.20.2), with their padding.
        byte[] List() => Bits(flags, 23, 1) == 1 ? [.. Take(ReadInt32LittleEndian(Take(12)) - 12), .. Align()] : [];
        lists = [List(), List(), List()];
    }

    // Yields each version with the signed bytes after the body (2.5). A signature does not state its version.
    public IEnumerable<(string Version, byte[] Suffix)> Suffixes()
    {
        // The specification leaves open whether NULs, padding, and absent or repeated fields are hashed.
        byte[][] labels = label is [] ? [[], new byte[2]] : [label, label[..^2]];
        byte[][] connectors = connector is [] ? [[], new byte[16]] : [connector];
        byte[][][] padded = [.. lists.Select(list => list is [] ? [list] : new[] { list, list[..^2] })];
        var joined = from first in padded[0] from second in padded[1] from third in padded[2] select Join(first, second, third);
        var starts =
            from names in Response.Spellings.Zip(Admin.Spellings, Destination.Spellings)
            from text in labels
            from response in isResponseAdmin ? [[], names.First] : new[] { names.First }
            select (Start: Join(text, response, names.Second), Destination: names.Third);
        var version2 = from it in starts from guid in connectors select Join(it.Start, properties, guid, it.Destination);
        byte[][] version1 = [.. starts.Select(it => it.Start).DistinctBy(Convert.ToHexString)];
        var version3 =
            from start in version1
            from guid in connectors
            from queues in padded[0].Concat(joined).DistinctBy(Convert.ToHexString)
            select Join(start, extension, queues, properties, guid);
        // 1.0 is last, so that the stronger of two signatures counts.
        return version2.DistinctBy(Convert.ToHexString).Select(suffix => ("2.0", suffix))
            .Concat(version3.Select(suffix => ("3.0", suffix)))
            .Concat(version1.Select(suffix => ("1.0", suffix)));
    }

    SignedQueue Queue(int kind)
    {
        switch (kind)
        {
            case 0:
                return SignedQueue.None;
            case 5:
                byte[] guid = Take(16);
                return SignedQueue.ByGuid("PUBLIC", new Guid(guid), null, guid);
            case 7:
                byte[] count = Take(2);
                return SignedQueue.Direct([.. count, .. Take(ReadUInt16LittleEndian(count))], Align());
            default:
                byte[] field = Take(kind == 6 ? 20 : 4);
                // Kind 4 is on the host of the administration queue, which precedes it.
                Guid host = hosts[4] = kind == 6 ? new Guid(field[..16]) : hosts[kind];
                return SignedQueue.ByGuid("PRIVATE", host, ReadUInt32LittleEndian(field.AsSpan(^4)), field);
        }
    }

    byte[] Take(int size) => packet[position..(position += size)];

    // Reads up to the next multiple of four bytes.
    byte[] Align() => Take(-position & 3);

    static byte Bits(int value, int first, int count) => (byte)((value >> first) & ((1 << count) - 1));

    static byte[] Join(params byte[][] parts) => [.. parts.SelectMany(part => part)];
}
