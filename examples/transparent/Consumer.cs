using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Headers = System.Collections.Generic.IReadOnlyDictionary<string, object?>;

// Says why a message is refused. Tell your operator, and never the sender.
sealed class RefusedException(string reason) : Exception(reason);

// What the sender has signed. Use these fields, and not those of the delivery. Only version 2.0 covers Destination.
sealed record Verified(
    X509Certificate2 Signer, string Version, string Label, byte[] Body,
    byte[] CorrelationId, string? ResponseQueue, string? Destination);

// Decrypts and verifies the messages of a transparent route. Use one for each channel.
sealed class Consumer(RSA privateKey, IReadOnlyList<X509Certificate2> trusted)
{
    const int MaxCachedKeys = 1000;
    static readonly Dictionary<int, int> AesKeySizes = new() { [0x660E] = 16, [0x660F] = 24, [0x6610] = 32 };

    // The key of each source machine, least recently used first.
    readonly OrderedDictionary<Guid, (byte[] Wrapped, byte[] Key)> keys = [];

    // Returns the content of a delivery, or throws RefusedException. Text and binary headers must be byte[].
    public Verified Open(Headers headers, byte[] body)
    {
        // Every failure gets the reason of its step.
        string reason = "it is not signed";
        try
        {
            byte[] field = Binary(headers, "msmq-signature");
            Require(field is not []);

            reason = "its certificate is not one of the trusted ones";
            byte[] certificate = Binary(headers, "msmq-sender-cert");
            X509Certificate2 signer = trusted.First(known => known.RawDataMemory.Span.SequenceEqual(certificate));

            reason = "its hash algorithm is not SHA-1, SHA-256 or SHA-512";
            var algorithm = Signature.Algorithms[Convert.ToInt64(headers["msmq-hash-alg"])];

            reason = "its signature was not made with the key of its certificate";
            var signature = new Signature(signer, algorithm, field);

            reason = "its header msmq-signed-headers is missing or malformed";
            var fields = new SignedFields(Binary(headers, "msmq-signed-headers"), Binary(headers, "msmq-extension"));

            reason = "its label is not the signed one";
            Require(Binary(headers, "msmq-label").SequenceEqual(Encoding.UTF8.GetBytes(fields.Label)));

            if (headers.GetValueOrDefault("msmq-encrypted") is not true)
            {
                reason = "it does not match its signature";
                return signature.Verify(fields, body);
            }

            reason = "it is not encrypted with AES";
            byte[] wrapped = Binary(headers, "msmq-dest-symm-key");
            int keySize = AesKeySizes[BinaryPrimitives.ReadInt32LittleEndian(wrapped.AsSpan(4))];

            // These steps share one reason, because whoever can tell their failures apart can decrypt captured messages.
            reason = "it is encrypted for another key, or does not match its signature";
            bool isCached = keys.TryGetValue(fields.Source, out var cached) && cached.Wrapped.SequenceEqual(wrapped);
            byte[] key = isCached ? cached.Key : Unwrap(wrapped, keySize);
            (byte[] plaintext, bool isPadded) = Decrypt(key, body);
            // Verify first: a quicker answer to bad padding would be a padding oracle.
            Verified message = signature.Verify(fields, plaintext, ciphertext: body);
            Require(isPadded);
            // Cache last, so that a forged message cannot displace a good key.
            Cache(fields.Source, wrapped, key);
            return message;
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            throw new RefusedException(reason);
        }
    }

    void Cache(Guid source, byte[] wrapped, byte[] key)
    {
        keys.Remove(source);
        keys.Add(source, (wrapped, key));
        if (keys.Count > MaxCachedKeys)
        {
            keys.RemoveAt(0);
        }
    }

    // Returns the AES key in a SIMPLEBLOB: a 12-byte header, then a little-endian RSA value.
    byte[] Unwrap(byte[] wrapped, int size)
    {
        byte[] value = [.. Enumerable.Reverse(wrapped[12..(12 + privateKey.KeySize / 8)])];
        // A bad RSA value yields a random key, and so fails later like any other message (RFC 3218 2.3.2).
        byte[] substitute = RandomNumberGenerator.GetBytes(size);
        try
        {
            byte[] key = privateKey.Decrypt(value, RSAEncryptionPadding.Pkcs1);
            return key.Length == size ? key : substitute;
        }
        catch (CryptographicException)
        {
            return substitute;
        }
    }

    static (byte[] Plaintext, bool IsPadded) Decrypt(byte[] key, byte[] body)
    {
        using var aes = Aes.Create();
        aes.Key = key;
        // PaddingMode.PKCS7 would throw at bad padding.
        byte[] padded = aes.DecryptCbc(body, iv: new byte[16], PaddingMode.None);
        int count = ((padded[^1] - 1) & 15) + 1;
        byte[] padding = [.. Enumerable.Repeat((byte)count, count)];
        return (padded[..^count], CryptographicOperations.FixedTimeEquals(padded.AsSpan(^count), padding));
    }

    static byte[] Binary(Headers headers, string name) => (byte[]?)headers.GetValueOrDefault(name) ?? [];

    static void Require(bool condition)
    {
        if (!condition)
        {
            throw new InvalidDataException();
        }
    }
}
