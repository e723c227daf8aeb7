import CCurl
import Locks
import SystemOpenSSL

/// What all HTTP clients of the process share. Each part is loaded on first use, which blocks for a moment.
package enum CurlLibrary {
    /// Trusted CAs. OpenSSL synchronizes access to them.
    struct Trust: @unchecked Sendable {
        let store: OpaquePointer
    }

    private static let trustByFile = Lock([String: Trust]())

    /// Loads libcurl and the CAs now, so that no event loop has to, and mistakes show at startup.
    package static func prepare(_ options: HTTPClient.Options, usesTLS: Bool) throws(HTTPClient.Failure) {
        try load()
        if usesTLS || !options.caFile.isEmpty { _ = try trust(adding: options.caFile) }
    }

    static func load() throws(HTTPClient.Failure) {
        guard let reason = vencejo_curl_load() else { return }
        throw HTTPClient.Failure(
            "cannot load libcurl for hooks, webhooks, auth.token_keys and S3: \(String(cString: reason)). "
                + "Install libcurl 7.80 or newer, built with OpenSSL (on Debian: libcurl4)"
        )
    }

    /// The system's CAs, and those in `file` unless that is empty.
    static func trust(adding file: String) throws(HTTPClient.Failure) -> Trust {
        let trust = trustByFile.withLock { loaded -> Trust? in
            if loaded[file] == nil {
                loaded[file] = PEMFile.withReadablePath(file) { vencejo_curl_trust_create($0).map(Trust.init) }
            }
            return loaded[file]
        }
        guard let trust else {
            throw HTTPClient.Failure("http_client.ca_file = \"\(file)\": must be a readable file of PEM certificates")
        }
        return trust
    }
}
