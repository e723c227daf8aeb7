// libcurl's multi interface for an event loop. It is written in C because Swift cannot call variadic functions.
//
// libcurl is loaded on first use, so that nodes without hooks do not pay for it and the libraries that it needs.
#ifndef VENCEJO_CURL_POOL_H
#define VENCEJO_CURL_POOL_H

#include <stdbool.h>
#include <stddef.h>

/// Loads libcurl, once. Returns NULL, or why it cannot be used. Must succeed before a pool is created.
const char *vencejo_curl_load(void);

/// A set of trusted certificate authorities. Threads may share it, and it lives as long as the process.
typedef struct vencejo_curl_trust vencejo_curl_trust;

/// Loads OpenSSL's default CAs, and those in `file` unless that is "". Returns NULL on failure.
vencejo_curl_trust *vencejo_curl_trust_create(const char *file);

/// Connections, and the transfers that use them. Confined to one thread.
typedef struct vencejo_curl_pool vencejo_curl_pool;
typedef struct vencejo_curl_transfer vencejo_curl_transfer;

/// Receives one line of a response's head, or part of its body. Returns false to abort the transfer.
typedef bool (*vencejo_curl_receiver)(void *context, bool is_head, const void *bytes, size_t count);

/// Returns NULL if memory or descriptors have run out. `trust` may be NULL if no transfer uses TLS.
vencejo_curl_pool *vencejo_curl_pool_create(long connections, vencejo_curl_trust *trust, vencejo_curl_receiver receive);

/// Closes all connections. Every transfer must have been destroyed.
void vencejo_curl_pool_destroy(vencejo_curl_pool *pool);

/// This descriptor is readable whenever `vencejo_curl_pool_run` has work to do.
int vencejo_curl_pool_descriptor(const vencejo_curl_pool *pool);

/// Handles ready sockets and due timers without blocking.
void vencejo_curl_pool_run(vencejo_curl_pool *pool);

typedef struct {
    vencejo_curl_transfer *transfer;
    long status;
    /// NULL on success. Valid until the transfer is destroyed.
    const char *error;
    bool timed_out;
    /// The request may have reached the server. Only set if it may not be repeated.
    bool was_sent;
    /// A reused connection broke without a response, and the request may not be sent again.
    bool was_lost;
} vencejo_curl_result;

/// Takes the result of a finished transfer. Returns false if there is none.
bool vencejo_curl_pool_next(vencejo_curl_pool *pool, vencejo_curl_result *result);

typedef struct {
    long timeout_ms;
    long connect_timeout_ms;
    /// Connections that have been idle for longer, or are older, are not reused.
    long idle_seconds;
    long lifetime_seconds;
    bool may_repeat;
    bool may_reuse;
} vencejo_curl_limits;

/// Starts a request, and copies its arguments. Returns NULL on failure.
///
/// `headers` has the lines of CURLOPT_HTTPHEADER, separated by line feeds. `addresses` is an entry of CURLOPT_RESOLVE
/// for the proxy or, without one, the server. `addresses`, `proxy` and `proxy_credentials` may be "".
vencejo_curl_transfer *vencejo_curl_transfer_start(
    vencejo_curl_pool *pool, const char *method, const char *url, const char *headers, const void *body,
    size_t body_count, const char *addresses, const char *proxy, const char *proxy_credentials,
    vencejo_curl_limits limits, void *context);

/// Also aborts the transfer if it has not finished.
void vencejo_curl_transfer_destroy(vencejo_curl_transfer *transfer);

#endif
