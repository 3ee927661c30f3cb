using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

sealed class KeyFileException(string path, string reason) : Exception($"{path}: {reason}");

// Reports a wrong file at the start. Later, its only sign would be that every message is refused.
static class KeyFiles
{
    public static RSA PublicKey(string path) => Load(path, "an RSA public key (PEM)", ParseKey);

    public static RSA PrivateKey(string path) => Load(path, "an RSA private key (PEM, without a password)", data =>
    {
        RSA key = ParseKey(data);
        key.ExportParameters(includePrivateParameters: true); // throws for a public key
        return key;
    });

    public static X509Certificate2 Certificate(string path) => Load(path, "an RSA certificate (PEM or DER)", data =>
    {
        X509Certificate2 certificate = X509CertificateLoader.LoadCertificate(data);
        using RSA key = certificate.GetRSAPublicKey() ?? throw new CryptographicException();
        return certificate;
    });

    public static Signer Signer(string keyFile, string certificateFile, string? sid)
    {
        var signer = new Signer(PrivateKey(keyFile), Certificate(certificateFile), sid);
        return signer.Certificate.GetPublicKey().SequenceEqual(signer.Key.ExportRSAPublicKey())
            ? signer
            : throw new KeyFileException(certificateFile, $"not a certificate for {keyFile}");
    }

    static RSA ParseKey(byte[] data)
    {
        var key = RSA.Create();
        key.ImportFromPem(Encoding.UTF8.GetString(data));
        return key;
    }

    static T Load<T>(string path, string expected, Func<byte[], T> parse)
    {
        try
        {
            // Windows PowerShell writes UTF-16, which ReadAllText detects.
            string text = File.ReadAllText(path);
            if (text.Split("BEGIN CERTIFICATE").Length > 2)
            {
                throw new KeyFileException(path, "has several certificates; give each its own file");
            }
            return parse(text.Contains("-----BEGIN") ? Encoding.UTF8.GetBytes(text) : File.ReadAllBytes(path));
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new KeyFileException(path, error.Message);
        }
        catch (Exception error) when (error is ArgumentException or CryptographicException)
        {
            throw new KeyFileException(path, $"not {expected}");
        }
    }
}
