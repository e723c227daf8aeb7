import CommandKit
import EventLoops
import Glibc
import HTTP
import HTTPClient
import Locks
import NIOCore
import Primitives

/// Signs requests to one bucket, sends them, and repeats them until they succeed. Calls block, like those on a file,
/// and may come from any thread.
final class S3Bucket: Sendable {
    /// What earlier requests have found out.
    private struct State {
        var region: String
        /// How many milliseconds the service's clock is ahead of this machine's.
        var skew: Int64 = 0
        var credentials: AWSCredentials?
        var renewal = Instant.zero
    }

    /// Ten attempts take about a minute. A node keeps the files of a backup for two minutes without a read.
    private static let backoff = Backoff(first: .milliseconds(200), longest: .seconds(20))
    private static let shard = Shards(count: 1, uring: .never, pollsIfBusy: false)[0]
    private static let buckets = Lock([String: S3Bucket]())

    private let name: String
    private let settings: AWSSettings
    private let state: Lock<State>
    private let clients = Lock([String: HTTPClient]())

    private init(_ name: String, _ settings: AWSSettings) {
        self.name = name
        self.settings = settings
        state = Lock(State(region: settings.region))
        // OpenSSL may write to a connection that was cut.
        signal(SIGPIPE, SIG_IGN)
    }

    static func named(_ name: String) throws -> S3Bucket {
        if let known = buckets.withLock({ $0[name] }) { return known }
        guard !name.isEmpty else { throw S3Failure(description: "s3:// must be followed by the name of a bucket") }
        let bucket = S3Bucket(name, try AWSSettings())
        buckets.withLock { $0[name] = bucket }
        return bucket
    }

    @discardableResult
    func send(_ request: S3Request) throws -> HTTPClient.Response {
        var (failures, corrections) = (0, 0)
        var random = Xoshiro256(seed: UInt64.random(in: 0...UInt64.max))
        while true {
            do {
                let known = state.withLock { (region: $0.region, skew: $0.skew) }
                let url = try settings.url(of: "s3", in: known.region, bucket: name)
                let (target, headers) = try request.signed(
                    host: url.authority,
                    root: url.target == "/" ? "" : url.target,
                    region: known.region,
                    by: try credentials(),
                    at: Timestamp(clamping: Int64(WallClock.ofMachine()) + known.skew)
                )
                let response = try exchange(request, url, target, headers)
                guard let failure = response.failure(expecting: request.answer) else { return response }
                guard corrections < 3, learn(from: response, failure.code, signedFor: known.region) else {
                    throw failure
                }
                corrections += 1
            } catch var failure as S3Failure {
                failures += 1
                failure.description = "s3://\(name)/\(request.key): \(failure)"
                let attempts = request.attempts ?? settings["max_attempts"].flatMap { Int($0) } ?? 10
                guard failure.isOutage, failures < attempts else { throw failure }
                Output.error("vencejo: warning: \(failure). Trying again")
                let pause = S3Bucket.backoff.pause(doubled: min(failures - 1, 16), jitter: &random)
                usleep(UInt32(pause.milliseconds) * 1000)
            }
        }
    }

    /// Returns whether a refusal shows how to correct the request.
    private func learn(from response: HTTPClient.Response, _ code: String?, signedFor region: String) -> Bool {
        if let right = response.header("x-amz-bucket-region") ?? response.text("Region"), right != region {
            state.withLock { $0.region = right }
        } else if code == "RequestTimeTooSkewed", let time = response.time("date") {
            state.withLock { $0.skew = Int64(clamping: time) - Int64(WallClock.ofMachine()) }
        } else if code == "ExpiredToken" || code == "ExpiredTokenException" {
            state.withLock { $0.credentials = nil }
        } else {
            return false
        }
        return true
    }

    private func exchange(_ request: S3Request, _ url: HTTPURL, _ target: String, _ headers: [String: String]) throws
        -> HTTPClient.Response
    {
        let (client, loop) = (try client(for: url), S3Bucket.shard.loop)
        let promise = loop.makePromise(of: HTTPClient.Response.self)
        loop.execute {
            let fields = headers.map { (name: $0.key, value: $0.value) }
            client.send(request.method, target: target, headers: fields, body: request.body, timeout: request.timeout) {
                promise.completeWith($0.mapError { S3Failure(description: $0.description, isOutage: true) })
            }
        }
        return try promise.futureResult.wait()
    }

    private func client(for url: HTTPURL) throws -> HTTPClient {
        if let known = clients.withLock({ $0[url.origin] }) { return known }
        var options = HTTPClient.Options()
        options.bodyMax = S3Path.partSize
        options.caFile = settings["ca_bundle"] ?? ""
        options.proxies = ProxyRules(environment: settings.environment, except: [])
        do {
            // A signature does not survive a redirect. Truncated answers are noticed by their content.
            let client = try HTTPClient(url, options, for: .deliveries, on: S3Bucket.shard)
            clients.withLock { $0[url.origin] = client }
            return client
        } catch {
            throw S3Failure(description: error.description.replacing("http_client.ca_file", with: "AWS_CA_BUNDLE"))
        }
    }

    // MARK: Credentials

    /// Files are read again every minute, since another program may rotate them.
    private func credentials() throws -> AWSCredentials {
        let now = MonotonicClock.now()
        var (credentials, renewal) = state.withLock { ($0.credentials, $0.renewal) }
        if let credentials, now < renewal { return credentials }
        renewal = now + .seconds(60)
        let current: AWSCredentials
        do {
            switch try AWSSettings().identity() {
            case .keys(let keys): current = keys
            case .web(let role, let tokenFile): current = try assume(role, tokenFile, renewal: &renewal)
            }
        } catch {
            // The former ones are still valid. Otherwise, S3 will say so.
            guard let former = credentials.take() else { throw error }
            current = former
        }
        state.withLock { [renewal] in ($0.credentials, $0.renewal) = (current, renewal) }
        return current
    }

    /// Trades the token for credentials, which are to be renewed after half of their lifetime.
    private func assume(_ role: String, _ tokenFile: String, renewal: inout Instant) throws -> AWSCredentials {
        guard let token = AWSSettings.read(tokenFile) else {
            throw S3Failure(description: "the web identity token \(tokenFile) cannot be read")
        }
        let form = S3Request.encoded([
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": settings["role_session_name"] ?? "vencejo", "WebIdentityToken": token,
        ])
        let url = try settings.url(of: "sts", in: settings.region)
        let headers = ["content-type": "application/x-www-form-urlencoded"]
        let response = try exchange(S3Request(method: "POST", body: Array(form.utf8)), url, url.target, headers)
        if var failure = response.failure(expecting: "AssumeRoleWithWebIdentityResponse") {
            failure.description = "cannot assume \(role): \(failure)"
            throw failure
        }
        guard let id = response.text("AccessKeyId"), let secret = response.text("SecretAccessKey") else {
            throw S3Failure(description: "cannot assume \(role): the answer has no credentials")
        }
        if let end = response.text("Expiration").flatMap(UTCText.parse), let now = response.time("date"), now < end {
            renewal = MonotonicClock.now() + .milliseconds(min(end - now, 86_400_000) / 2)
        }
        return AWSCredentials(id: id, secret: secret, token: response.text("SessionToken"))
    }
}
