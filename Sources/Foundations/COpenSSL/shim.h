#pragma once
#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/rsa.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

// glibc declares this only with _GNU_SOURCE.
int memfd_create(const char *name, unsigned int flags);

// Wrappers for OpenSSL macros, which Swift cannot import.
static inline long vencejo_tls_require_1_3(SSL_CTX *context) {
    return SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION);
}

static inline long vencejo_tls_require_1_2(SSL_CTX *context) {
    return SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
}
static inline long vencejo_tls_set_server_name(SSL *session, const char *name) {
    return SSL_set_tlsext_host_name(session, name);
}
static inline void vencejo_tls_never_resume(SSL_CTX *context) {
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION);
}

// A verification callback for a client that expects an IP address. It also accepts a certificate for the name that the
// client has sent by SNI. All other checks still apply.
static int vencejo_tls_verify_server_name(int isValid, X509_STORE_CTX *store) {
    if (isValid || X509_STORE_CTX_get_error(store) != X509_V_ERR_IP_ADDRESS_MISMATCH) return isValid;
    const SSL *session = (const SSL *)X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    const char *name = SSL_get_servername(session, TLSEXT_NAMETYPE_host_name);
    if (name == NULL || X509_check_host(X509_STORE_CTX_get0_cert(store), name, 0, 0, NULL) != 1) return 0;
    X509_STORE_CTX_set_error(store, X509_V_OK);
    return 1;
}

static inline void vencejo_tls_accept_server_name(SSL *session) {
    SSL_set_verify(session, SSL_get_verify_mode(session), vencejo_tls_verify_server_name);
}

static inline int vencejo_key_bits(EVP_PKEY *key) { return EVP_PKEY_bits(key); }

// Buffers of idle connections are freed: 34 KB each.
static inline void vencejo_tls_save_memory(SSL_CTX *context) { SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS); }

// Selects the first context whose certificate matches the client's SNI host name. `contexts` is null-terminated.
static int vencejo_tls_choose(SSL *session, int *alert, void *contexts) {
    (void)alert;
    const char *host = SSL_get_servername(session, TLSEXT_NAMETYPE_host_name);
    for (SSL_CTX **context = (SSL_CTX **)contexts; host != NULL && *context != NULL; context++) {
        if (X509_check_host(SSL_CTX_get0_certificate(*context), host, 0, 0, NULL) == 1) {
            SSL_set_SSL_CTX(session, *context);
            break;
        }
    }
    return SSL_TLSEXT_ERR_OK;
}

static inline void vencejo_tls_choose_by_name(SSL_CTX *context, SSL_CTX **contexts) {
    SSL_CTX_set_tlsext_servername_callback(context, vencejo_tls_choose);
    SSL_CTX_set_tlsext_servername_arg(context, (void *)contexts);
}

// Seconds between two times. NULL stands for now.
static inline long long vencejo_seconds(const ASN1_TIME *from, const ASN1_TIME *to) {
    int days = 0, seconds = 0;
    ASN1_TIME_diff(&days, &seconds, from, to);
    return days * 86400LL + seconds;
}

// The CA known to the context that signed the certificate, or NULL if there is none or this is a root. If several
// match, returns the one that expires last, because a rotated CA stays in the file for a while.
static X509 *vencejo_tls_issuer(SSL_CTX *context, X509 *certificate) {
    if (X509_check_issued(certificate, certificate) == X509_V_OK) return NULL;
    X509 *found = NULL;
    STACK_OF(X509_OBJECT) *trusted = X509_STORE_get0_objects(SSL_CTX_get_cert_store(context));
    // The certificate file may also contain intermediate CAs.
    STACK_OF(X509) *sent = NULL;
    SSL_CTX_get0_chain_certs(context, &sent);
    const int count = sk_X509_OBJECT_num(trusted), all = count + (sent == NULL ? 0 : sk_X509_num(sent));
    for (int index = 0; index < all; index++) {
        X509 *issuer = index < count ? X509_OBJECT_get0_X509(sk_X509_OBJECT_value(trusted, index))
                                     : sk_X509_value(sent, index - count);
        if (issuer == NULL || X509_check_issued(issuer, certificate) != X509_V_OK) continue;
        if (found == NULL || vencejo_seconds(X509_get0_notAfter(found), X509_get0_notAfter(issuer)) > 0) found = issuer;
    }
    return found;
}

// Seconds until the context's certificate or a CA in its chain expires; negative if one already has. `lifetime` is the
// validity period of whichever expires first.
static inline long long vencejo_tls_seconds_left(SSL_CTX *context, int withAuthorities, long long *lifetime) {
    X509 *certificate = SSL_CTX_get0_certificate(context);
    long long least = 0;
    for (int height = 0; certificate != NULL && height < 10; height++) {
        const ASN1_TIME *end = X509_get0_notAfter(certificate);
        const long long left = vencejo_seconds(NULL, end);
        if (height == 0 || left < least) {
            least = left;
            *lifetime = vencejo_seconds(X509_get0_notBefore(certificate), end);
        }
        certificate = withAuthorities ? vencejo_tls_issuer(context, certificate) : NULL;
    }
    return least;
}

static int vencejo_no_password(char *text, int size, int isWriting, void *data) {
    (void)text, (void)size, (void)isWriting, (void)data;
    return 0;
}

// The 1-based position of the certificate that matches the private key. 0 if none matches, -1 if there is no key.
static inline int vencejo_tls_place_of_key(const char *certificates, const char *key) {
    BIO *certificateFile = BIO_new_file(certificates, "r"), *keyFile = BIO_new_file(key, "r");
    EVP_PKEY *own = keyFile == NULL ? NULL : PEM_read_bio_PrivateKey(keyFile, NULL, vencejo_no_password, NULL);
    int place = own == NULL ? -1 : 0;
    for (int next = 1; place == 0 && certificateFile != NULL; next++) {
        X509 *certificate = PEM_read_bio_X509(certificateFile, NULL, vencejo_no_password, NULL);
        if (certificate == NULL) break;
        if (X509_check_private_key(certificate, own) == 1) place = next;
        X509_free(certificate);
    }
    EVP_PKEY_free(own);
    BIO_free(keyFile);
    BIO_free(certificateFile);
    ERR_clear_error();
    return place;
}

// Copies one part of the name in the peer's certificate, such as its second organization, in UTF-8. Returns its length,
// or -1 if there is no such part or it has more than `capacity` bytes.
static inline int vencejo_tls_peer_name(SSL *session, int part, int place, unsigned char *text, int capacity) {
    X509 *certificate = SSL_get_peer_certificate(session);
    if (certificate == NULL) return -1;
    X509_NAME *name = X509_get_subject_name(certificate);
    int entry = -1, length = -1;
    do entry = X509_NAME_get_index_by_NID(name, part, entry);
    while (entry >= 0 && place-- > 0);
    if (entry >= 0) {
        unsigned char *utf8 = NULL;
        length = ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, entry)));
        if (length > capacity) length = -1;
        if (length > 0) memcpy(text, utf8, length);
        OPENSSL_free(utf8);
    }
    X509_free(certificate);
    return length;
}

// Seconds since the peer's certificate was issued, or 0.
static inline long long vencejo_tls_peer_age(SSL *session) {
    X509 *certificate = SSL_get_peer_certificate(session);
    if (certificate == NULL) return 0;
    int days = 0, seconds = 0;
    ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(certificate), NULL);
    X509_free(certificate);
    return days * 86400LL + seconds;
}
