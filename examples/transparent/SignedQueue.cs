using System.Text;

// A queue's format name, and the nine ways in which a signature may spell it. These are the name in upper and lower case,
// both again without the leading zeros of its number, the name without its NUL, the field of the packet without and with
// its padding, and the text of that field with and without its NUL.
sealed record SignedQueue(string? Name, byte[][] Spellings)
{
    public static readonly SignedQueue None = new(null, [[], [], [], [], [], [], [], [], []]);

    public static SignedQueue Direct(byte[] field, byte[] padding)
    {
        byte[] text = field[2..];
        byte[] name = [.. Encoding.Unicode.GetBytes("DIRECT="), .. text];
        return new(FromWide(name), [name, name, name, name, name[..^2], field, [.. field, .. padding], text, text[..^2]]);
    }

    public static SignedQueue ByGuid(string kind, Guid guid, uint? number, byte[] field)
    {
        string[] numbers = number is null ? ["", ""] : [$@"\{number:x8}", $@"\{number:x}"];
        string[] names = [.. numbers.Select(digits => $"{kind}={guid}{digits}")];
        byte[][] texts = [.. names.SelectMany(name => new[] { ToWide(name.ToUpperInvariant()), ToWide(name) })];
        return new(names[0], [.. texts, texts[0][..^2], field, field, field, field]);
    }

    // Fields are hashed without their lengths, so text after a NUL could hide the next field.
    public static string FromWide(byte[] field) =>
        Encoding.Unicode.GetString(field).Split('\0') is [string text, ""] ? text : throw new InvalidDataException();

    static byte[] ToWide(string text) => Encoding.Unicode.GetBytes(text + '\0');
}
