using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Headers = System.Collections.Generic.Dictionary<string, object?>;

// Sid names the account for which the certificate is registered.
sealed record Signer(RSA Key, X509Certificate2 Certificate, string? Sid = null);

// Encrypts a message for a Windows machine, and optionally signs it.
static class Publisher
{
    const int CalgAes256 = 0x6610;
    const int CalgSha512 = 0x800E;
    const int PrivacyLevelAes = 5;
    const int ProvRsaAes = 24;

    // Type, version, reserved, CALG_AES_256 and CALG_RSA_KEYX (MS-MQQB 2.4.2).
    static readonly byte[] SimpleBlobHeader = [1, 2, 0, 0, 0x10, 0x66, 0, 0, 0, 0xA4, 0, 0];

    // Returns the headers and the body to publish to a transparent route.
    public static (Headers Headers, byte[] Body) Seal(RSA machineKey, string label, byte[] body, Signer? signer = null)
    {
        // MSMQ's IV is always zero, so only a new key hides that two bodies begin alike.
        using var aes = Aes.Create();
        aes.Key = RandomNumberGenerator.GetBytes(32);
        byte[] wrapped = [.. SimpleBlobHeader, .. Reversed(machineKey.Encrypt(aes.Key, RSAEncryptionPadding.Pkcs1))];
        var headers = new Headers
        {
            ["msmq-label"] = label,
            ["msmq-encrypted"] = true,
            ["msmq-privacy-level"] = PrivacyLevelAes,
            ["msmq-encryption-alg"] = CalgAes256,
            ["msmq-dest-symm-key"] = wrapped,
        };
        // A message with a signature of the default provider names no provider (MS-MQMQ 2.2.20.6).
        if (signer is null)
        {
            headers["msmq-provider-type"] = ProvRsaAes;
            headers["msmq-provider-name"] = "Microsoft Enhanced RSA and AES Cryptographic Provider";
        }
        else
        {
            Sign(signer, label, body, headers);
        }
        return (headers, aes.EncryptCbc(body, iv: new byte[16]));
    }

    // Makes a 1.0 signature (MS-MQMQ 2.5.1), because later versions cover fields that the bridge chooses.
    static void Sign(Signer signer, string label, byte[] body, Headers headers)
    {
        byte[] correlationId = new byte[20];
        byte[] appSpecific = new byte[4];
        // The format names of a response queue and an administration queue would follow, encoded like the label.
        byte[] signed = [.. correlationId, .. appSpecific, .. body, .. Encoding.Unicode.GetBytes(label + '\0')];
        byte[] signature = signer.Key.SignData(signed, HashAlgorithmName.SHA512, RSASignaturePadding.Pkcs1);
        headers["msmq-signature"] = Reversed(signature);
        headers["msmq-signature-version"] = "1.0";
        headers["msmq-hash-alg"] = CalgSha512;
        headers["msmq-sender-cert"] = signer.Certificate.RawData;
        if (signer.Sid is not null)
        {
            headers["msmq-sender-id"] = signer.Sid;
        }
    }

    // MSMQ's RSA values are little-endian.
    static byte[] Reversed(byte[] value) => [.. Enumerable.Reverse(value)];
}
