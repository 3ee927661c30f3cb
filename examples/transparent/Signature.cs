using System.Numerics;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

// The hashes that a sender has signed.
sealed class Signature
{
    // Each with the beginning of its DigestInfo (RFC 8017 9.2).
    public static readonly Dictionary<long, (HashAlgorithmName Name, string DigestInfo)> Algorithms = new()
    {
        [0x8004] = (HashAlgorithmName.SHA1, "3021300906052B0E03021A05000414"),
        [0x800C] = (HashAlgorithmName.SHA256, "3031300D060960864801650304020105000420"),
        [0x800E] = (HashAlgorithmName.SHA512, "3051300D060960864801650304020305000440"),
    };

    readonly X509Certificate2 signer;
    readonly (HashAlgorithmName Name, string DigestInfo) algorithm;
    // In hexadecimal.
    readonly HashSet<string> contents;

    public Signature(X509Certificate2 signer, (HashAlgorithmName, string) algorithm, byte[] field)
    {
        (this.signer, this.algorithm) = (signer, algorithm);
        using RSA rsa = signer.GetRSAPublicKey() ?? throw new InvalidDataException();
        RSAParameters key = rsa.ExportParameters(includePrivateParameters: false);
        int size = key.Modulus!.Length;
        // The field may hold two signatures: 1.0 or four zero bytes, and then 2.0. The specification leaves open their
        // byte order.
        byte[][] values = field.Length == size ? [field] : [field[..size], field[^size..]];
        var recovered = from value in values from isBigEndian in new[] { false, true } select Recover(key, value, isBigEndian);
        contents = [.. recovered.OfType<string>()];
        if (contents.Count == 0)
        {
            throw new InvalidDataException();
        }
    }

    public Verified Verify(SignedFields fields, byte[] body, byte[]? ciphertext = null)
    {
        byte[][] signedBodies = ciphertext is null ? [body] : [body, ciphertext];
        foreach (byte[] signedBody in signedBodies)
        {
            using var prefix = IncrementalHash.CreateHash(algorithm.Name);
            prefix.AppendData([.. fields.CorrelationId, .. fields.AppSpecific, .. signedBody]);
            foreach ((string version, byte[] suffix) in fields.Suffixes())
            {
                using IncrementalHash hash = prefix.Clone();
                hash.AppendData(suffix);
                string digest = Convert.ToHexString(hash.GetCurrentHash());
                if (contents.Contains(algorithm.DigestInfo + digest) || contents.Contains(digest))
                {
                    string? destination = version == "2.0" ? fields.Destination.Name : null;
                    return new(signer, version, fields.Label, body, fields.CorrelationId, fields.Response.Name, destination);
                }
            }
        }
        throw new InvalidDataException();
    }

    // Returns what follows the padding 00 01 FF ... FF 00. RSA.VerifyHash would not accept a hash without a DigestInfo.
    static string? Recover(RSAParameters key, byte[] value, bool isBigEndian)
    {
        BigInteger modulus = new(key.Modulus, isUnsigned: true, isBigEndian: true);
        BigInteger exponent = new(key.Exponent, isUnsigned: true, isBigEndian: true);
        BigInteger number = new(value, isUnsigned: true, isBigEndian);
        byte[] block = BigInteger.ModPow(number, exponent, modulus).ToByteArray(isUnsigned: true, isBigEndian: true);
        int end = 1 + block.AsSpan(1).IndexOfAnyExcept((byte)0xFF);
        bool isPadded = number < modulus && block.Length == value.Length - 1 && block[0] == 1 && end > 8 && block[end] == 0;
        return isPadded ? Convert.ToHexString(block.AsSpan(end + 1)) : null;
    }
}
