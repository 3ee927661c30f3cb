using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Headers = System.Collections.Generic.IReadOnlyDictionary<string, object?>;

// Has no reason, because a sender who can tell failures apart can decrypt captured messages.
sealed class RefusedException : Exception;

// What the sender has signed. Use these fields, and not those of the delivery. Only version 2.0 covers Destination.
sealed record Verified(
    X509Certificate2 Signer, string Version, string Label, byte[] Body,
    byte[] CorrelationId, string? ResponseQueue, string? Destination);

// Decrypts and verifies the messages of a transparent route. Use one for each channel.
sealed class Consumer(RSA privateKey, IReadOnlyList<X509Certificate2> trusted)
{
    const int MaxCachedKeys = 1000;

    // The key of each source machine, least recently used first.
    readonly OrderedDictionary<Guid, (byte[] Wrapped, byte[] Key)> keys = [];

    // Returns the content of a delivery, or throws RefusedException. Text and binary headers must be byte[].
    public Verified Open(Headers headers, byte[] body)
    {
        try
        {
            return DecryptAndVerify(headers, body);
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            throw new RefusedException();
        }
    }

    Verified DecryptAndVerify(Headers headers, byte[] body)
    {
        byte[] certificate = Binary(headers, "msmq-sender-cert");
        X509Certificate2 signer = trusted.First(known => known.RawDataMemory.Span.SequenceEqual(certificate));
        var fields = new SignedFields(Binary(headers, "msmq-signed-headers"));
        Require(Binary(headers, "msmq-label").SequenceEqual(Encoding.UTF8.GetBytes(fields.Label)));
        if (headers.GetValueOrDefault("msmq-encrypted") is not true)
        {
            return Verify(signer, headers, fields, body);
        }
        byte[] wrapped = Binary(headers, "msmq-dest-symm-key");
        bool isCached = keys.TryGetValue(fields.Source, out var cached) && cached.Wrapped.SequenceEqual(wrapped);
        byte[] key = isCached ? cached.Key : Unwrap(wrapped);
        (byte[] plaintext, bool isPadded) = Decrypt(key, body);
        // Verify first: a quicker answer to bad padding would be a padding oracle.
        Verified message = Verify(signer, headers, fields, plaintext);
        Require(isPadded);
        // Cache last, so that a forged message cannot displace a good key.
        Cache(fields.Source, wrapped, key);
        return message;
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
    byte[] Unwrap(byte[] wrapped)
    {
        int size = BinaryPrimitives.ReadInt32LittleEndian(wrapped.AsSpan(4)) switch
        {
            0x660E => 16,
            0x660F => 24,
            0x6610 => 32,
            _ => throw new InvalidDataException(),
        };
        byte[] value = Reversed(wrapped[12..(12 + privateKey.KeySize / 8)]);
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

    static Verified Verify(X509Certificate2 signer, Headers headers, SignedFields fields, byte[] body)
    {
        using RSA key = signer.GetRSAPublicKey() ?? throw new InvalidDataException();
        HashAlgorithmName algorithm = Convert.ToInt64(headers["msmq-hash-alg"]) switch
        {
            0x8004 => HashAlgorithmName.SHA1,
            0x800C => HashAlgorithmName.SHA256,
            0x800E => HashAlgorithmName.SHA512,
            _ => throw new InvalidDataException(),
        };
        // The field may hold two signatures: 1.0 or four zero bytes, and then 2.0. Each is little-endian.
        byte[] value = Reversed(Binary(headers, "msmq-signature"));
        int size = key.KeySize / 8;
        byte[][] signatures = value.Length == size ? [value] : [value[..size], value[^size..]];
        using var prefix = IncrementalHash.CreateHash(algorithm);
        prefix.AppendData([.. fields.CorrelationId, .. fields.AppSpecific, .. body]);
        foreach ((string version, byte[] suffix) in fields.Suffixes(Binary(headers, "msmq-extension")))
        {
            using IncrementalHash hash = prefix.Clone();
            hash.AppendData(suffix);
            byte[] digest = hash.GetCurrentHash();
            if (signatures.Any(signature => key.VerifyHash(digest, signature, algorithm, RSASignaturePadding.Pkcs1)))
            {
                string? destination = version == "2.0" ? fields.Destination : null;
                return new(signer, version, fields.Label, body, fields.CorrelationId, fields.Response, destination);
            }
        }
        throw new InvalidDataException();
    }

    static byte[] Binary(Headers headers, string name) => (byte[]?)headers.GetValueOrDefault(name) ?? [];

    static byte[] Reversed(byte[] value) => [.. Enumerable.Reverse(value)];

    static void Require(bool condition)
    {
        if (!condition)
        {
            throw new InvalidDataException();
        }
    }
}
