import EventLoops
import Glibc
import HTTPClient
import Primitives

/// A multipart upload. The object appears only when all of it is there.
///
/// Meanwhile, a small marker object beside it names the upload and its process, so that a later run can tell an
/// abandoned upload from a running one, and from those of other programs. S3's own list of uploads shows neither, and
/// MinIO's cannot be limited to a prefix.
package final class S3Upload {
    package static let markerSuffix = ".partial"
    /// The marker is rewritten every minute. This leaves time for the retries of a part, or for the completion.
    private static let longestSilence: Timestamp = 900_000
    /// Equal for processes that see each other's ids. Nil if it is not known.
    private static let machine: String? = {
        var namespace = stat()
        guard stat("/proc/self/ns/pid", &namespace) == 0 else { return nil }
        return AWSSettings.read("/proc/sys/kernel/random/boot_id").map { "\($0) \(namespace.st_ino)" }
    }()

    /// Discards the parts. It may be called on any thread. If it fails, a later run does it.
    package let abandon: @Sendable () -> Void
    private let path: S3Path
    private let id: String
    private let partSize: Int
    private var part: [UInt8] = []
    private var tags: [String] = []
    private var size = 0
    /// The first bytes, by which the finished object is recognized.
    private var head: [UInt8] = []
    private var markedAt = Instant.zero

    /// - Parameter expectedSize: may be 10 % too low.
    package init(_ path: S3Path, expectedSize: Int) throws {
        if let taken = try path.continuations().first(where: ["", S3Upload.markerSuffix].contains) {
            throw S3Failure(description: "\(path)\(taken) exists: name a new object, or a prefix")
        }
        let start = S3Request(method: "POST", query: ["uploads": ""], answer: "InitiateMultipartUploadResult")
        guard let id = try path.send(start).text("UploadId") else {
            throw S3Failure(description: "\(path): the store has not begun an upload")
        }
        self.path = path
        self.id = id
        partSize = S3Upload.partSize(for: expectedSize)
        abandon = { try? S3Upload.abort(id, of: path, attempts: 2) }
        part.reserveCapacity(partSize)
        do {
            try mark()
        } catch {
            abandon()
            throw error
        }
    }

    /// An upload has at most 10,000 parts, and Cloudflare R2 wants them to be of one size.
    static func partSize(for expectedSize: Int) -> Int { max(S3Path.partSize, expectedSize / 9000) }

    private func mark() throws {
        markedAt = MonotonicClock.now()
        let text = "vencejo upload\n\(id)\n\(S3Upload.machine ?? "unknown")\n\(getpid())\n"
        try path.appending(S3Upload.markerSuffix).put(Array(text.utf8))
    }

    package func write(_ bytes: [UInt8]) throws {
        if MonotonicClock.now() - markedAt > .seconds(60) { try mark() }
        var rest = bytes[...]
        while !rest.isEmpty {
            if part.count == partSize { try sendPart() }
            let count = min(rest.count, partSize - part.count)
            part.append(contentsOf: rest.prefix(count))
            rest = rest.dropFirst(count)
        }
    }

    private func sendPart() throws {
        guard let tag = try path.put(part, query: ["partNumber": "\(tags.count + 1)", "uploadId": id]) else {
            throw S3Failure(description: "\(path): the store has not confirmed a part")
        }
        if tags.isEmpty { head = Array(part.prefix(4096)) }
        tags.append(tag)
        size += part.count
        part.removeAll(keepingCapacity: true)
    }

    package func finish() throws {
        try sendPart()
        part = []
        let parts = zip(1..., tags).map { "<Part><PartNumber>\($0)</PartNumber><ETag>\($1)</ETag></Part>" }
        // Not every store knows conditional writes.
        guard try !path.continuations().contains("") else { throw collision }
        var request = S3Request(
            method: "POST",
            query: ["uploadId": id],
            headers: ["content-type": "application/xml", "if-none-match": "*"],
            body: Array("<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>".utf8),
            answer: "CompleteMultipartUploadResult",
            timeout: .seconds(600)
        )
        do {
            do {
                try path.send(request)
            } catch let failure as S3Failure where failure.code == "NotImplemented" {
                request.headers["if-none-match"] = nil
                try path.send(request)
            }
        } catch let failure as S3Failure where !failure.isOutage {
            // An attempt whose answer was lost may have succeeded. The next one then finds no upload.
            guard let found = try? path.read(head.count, at: 0), found.size == size, found.bytes.starts(with: head)
            else {
                throw failure.code == "PreconditionFailed" ? collision : failure
            }
        }
        // If this fails, a later run does it.
        _ = try? path.appending(S3Upload.markerSuffix).send(S3Request(method: "DELETE", attempts: 2))
    }

    private var collision: S3Failure {
        S3Failure(description: "another backup has taken \(path) meanwhile: give each cluster a prefix of its own")
    }

    /// Discards an upload to this path if its process has ended, or has long been silent. Returns whether it did.
    package static func removeIfAbandoned(_ path: S3Path) throws -> Bool {
        let marker: HTTPClient.Response
        do {
            marker = try path.appending(markerSuffix).send(S3Request(method: "GET"))
        } catch let failure as S3Failure where failure.code == "NoSuchKey" {
            return false
        }
        let lines = String(decoding: marker.body.prefix(4096), as: UTF8.self).split(separator: "\n").map(String.init)
        guard lines.count == 4, lines[0] == "vencejo upload", let process = pid_t(lines[3]) else { return false }
        let hasEnded = lines[2] == machine && kill(process, 0) != 0 && errno == ESRCH
        // Both times are the store's, so this machine's clock does not matter.
        let isSilent = marker.time("last-modified").map { $0 + longestSilence < marker.time("date") ?? 0 } ?? false
        guard hasEnded || isSilent else { return false }
        try abort(lines[1], of: path, attempts: nil)
        return true
    }

    private static func abort(_ id: String, of path: S3Path, attempts: Int?) throws {
        do {
            try path.send(S3Request(method: "DELETE", query: ["uploadId": id], attempts: attempts))
        } catch let failure as S3Failure where failure.code == "NoSuchUpload" {
            // It was completed or aborted before.
        }
        try path.appending(markerSuffix).send(S3Request(method: "DELETE", attempts: attempts))
    }
}
