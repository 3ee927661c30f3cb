/*
 * Encrypts, decrypts, signs and verifies with CryptoAPI.
 *
 * Each line of input is a command with arguments in hexadecimal, where "-" stands for no bytes. The answer is one line:
 * "ok" with the results, or "error" with the failed function and its code.
 *
 *   provider TYPE NAME_BYTES             acquires a new key container
 *   generate BITS                        -> PUBLICKEYBLOB and self-signed certificate of a new key pair
 *   encrypt ALG FLAGS PUBLIC_BLOB TEXT   -> SIMPLEBLOB and ciphertext
 *   decrypt FLAGS SIMPLE_BLOB TEXT       -> plaintext, with the generated key pair
 *   sign ALG DATA                        -> signature, with the generated key pair
 *   verify ALG CERTIFICATE DATA SIGNATURE
 */
#include <windows.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <wincrypt.h>

#define MAX_BYTES 8192
#define MAX_ARGUMENTS 4
#define ENCODING (X509_ASN_ENCODING | PKCS_7_ASN_ENCODING)

/* Ends the command at the first failure. The process is short-lived, so no handle is released. */
#define TRY(function, ...) \
    do { \
        if (!function(__VA_ARGS__)) { \
            printf("error %s 0x%08lX", #function, GetLastError()); \
            return; \
        } \
    } while (0)

typedef struct {
    BYTE data[MAX_BYTES];
    DWORD size;
} Bytes;

static Bytes arguments[MAX_ARGUMENTS];
static HCRYPTPROV provider;
static HCRYPTKEY key_pair;

static void parse(const char *text, Bytes *bytes) {
    memset(bytes, 0, sizeof *bytes);
    while (text && text[0] && text[1] && bytes->size < MAX_BYTES - 1) {
        const char digits[] = {text[0], text[1], 0};
        bytes->data[bytes->size++] = (BYTE)strtoul(digits, NULL, 16);
        text += 2;
    }
}

static DWORD number(const Bytes *bytes) {
    DWORD value = 0;
    for (DWORD i = 0; i < bytes->size; i++) {
        value = value << 8 | bytes->data[i];
    }
    return value;
}

static void print(const BYTE *data, DWORD size) {
    printf(size ? " " : " -");
    for (DWORD i = 0; i < size; i++) {
        printf("%02x", data[i]);
    }
}

static void acquire(void) {
    static unsigned containers;
    char container[32];
    snprintf(container, sizeof container, "mqbridge-%u", containers++);
    TRY(CryptAcquireContextA, &provider, container, (const char *)arguments[1].data, number(&arguments[0]),
        CRYPT_NEWKEYSET);
    printf("ok");
}

static void generate(void) {
    Bytes blob = {.size = MAX_BYTES}, name = {.size = MAX_BYTES};
    TRY(CryptGenKey, provider, AT_KEYEXCHANGE, number(&arguments[0]) << 16, &key_pair);
    TRY(CryptExportKey, key_pair, 0, PUBLICKEYBLOB, 0, blob.data, &blob.size);
    TRY(CertStrToNameA, ENCODING, "CN=anna", CERT_X500_NAME_STR, NULL, name.data, &name.size, NULL);
    CERT_NAME_BLOB subject = {name.size, name.data};
    CRYPT_KEY_PROV_INFO info = {.dwKeySpec = AT_KEYEXCHANGE};
    PCCERT_CONTEXT certificate = CertCreateSelfSignCertificate(provider, &subject, CERT_CREATE_SELFSIGN_NO_KEY_INFO,
                                                               &info, NULL, NULL, NULL, NULL);
    if (!certificate) {
        printf("error CertCreateSelfSignCertificate 0x%08lX", GetLastError());
        return;
    }
    printf("ok");
    print(blob.data, blob.size);
    print(certificate->pbCertEncoded, certificate->cbCertEncoded);
}

static void encrypt(void) {
    HCRYPTKEY receiver, key;
    Bytes blob = {.size = MAX_BYTES}, *text = &arguments[3];
    TRY(CryptImportKey, provider, arguments[2].data, arguments[2].size, 0, 0, &receiver);
    TRY(CryptGenKey, provider, number(&arguments[0]), number(&arguments[1]) | CRYPT_EXPORTABLE, &key);
    /* Microsoft documents a salt of zeros for a key of 40 bits. Wine makes a random one, which no blob carries. */
    Bytes salt = {.size = MAX_BYTES};
    if (CryptGetKeyParam(key, KP_SALT, salt.data, &salt.size, 0) && salt.size) {
        memset(salt.data, 0, salt.size);
        TRY(CryptSetKeyParam, key, KP_SALT, salt.data, 0);
    }
    TRY(CryptExportKey, key, receiver, SIMPLEBLOB, 0, blob.data, &blob.size);
    TRY(CryptEncrypt, key, 0, TRUE, 0, text->data, &text->size, MAX_BYTES);
    printf("ok");
    print(blob.data, blob.size);
    print(text->data, text->size);
}

static void decrypt(void) {
    HCRYPTKEY key;
    Bytes *text = &arguments[2];
    TRY(CryptImportKey, provider, arguments[1].data, arguments[1].size, key_pair, number(&arguments[0]), &key);
    /* Wine ignores this flag of CryptImportKey. */
    if (number(&arguments[0]) & CRYPT_NO_SALT) {
        CRYPT_INTEGER_BLOB no_salt = {0, text->data};
        TRY(CryptSetKeyParam, key, KP_SALT_EX, (BYTE *)&no_salt, 0);
    }
    TRY(CryptDecrypt, key, 0, TRUE, 0, text->data, &text->size);
    printf("ok");
    print(text->data, text->size);
}

static void sign(void) {
    HCRYPTHASH hash;
    Bytes signature = {.size = MAX_BYTES};
    TRY(CryptCreateHash, provider, number(&arguments[0]), 0, 0, &hash);
    TRY(CryptHashData, hash, arguments[1].data, arguments[1].size, 0);
    TRY(CryptSignHashA, hash, AT_KEYEXCHANGE, NULL, 0, signature.data, &signature.size);
    printf("ok");
    print(signature.data, signature.size);
}

static void verify(void) {
    HCRYPTKEY signer;
    HCRYPTHASH hash;
    PCCERT_CONTEXT certificate = CertCreateCertificateContext(ENCODING, arguments[1].data, arguments[1].size);
    if (!certificate) {
        printf("error CertCreateCertificateContext 0x%08lX", GetLastError());
        return;
    }
    TRY(CryptImportPublicKeyInfo, provider, ENCODING, &certificate->pCertInfo->SubjectPublicKeyInfo, &signer);
    TRY(CryptCreateHash, provider, number(&arguments[0]), 0, 0, &hash);
    TRY(CryptHashData, hash, arguments[2].data, arguments[2].size, 0);
    TRY(CryptVerifySignatureA, hash, arguments[3].data, arguments[3].size, signer, NULL, 0);
    printf("ok");
}

static void run(const char *command) {
    static const struct {
        const char *name;
        void (*function)(void);
    } commands[] = {
        {"provider", acquire}, {"generate", generate}, {"encrypt", encrypt},
        {"decrypt", decrypt},  {"sign", sign},         {"verify", verify},
    };
    for (size_t i = 0; command && i < sizeof commands / sizeof *commands; i++) {
        if (strcmp(command, commands[i].name) == 0) {
            commands[i].function();
            return;
        }
    }
    printf("error unknown command");
}

int main(void) {
    static char line[2 * MAX_BYTES * MAX_ARGUMENTS];
    while (fgets(line, sizeof line, stdin)) {
        const char *command = strtok(line, " \r\n");
        for (int i = 0; i < MAX_ARGUMENTS; i++) {
            parse(strtok(NULL, " \r\n"), &arguments[i]);
        }
        run(command);
        printf("\n");
        fflush(stdout);
    }
    return 0;
}
