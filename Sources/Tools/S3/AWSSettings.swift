import ClusterConfiguration
import CommandKit
import Glibc
import HTTP

struct AWSCredentials {
    var id: String
    var secret: String
    var token: String?
}

/// The `AWS_` variables, and the selected profile of the files that AWS's own tools read. Variables take precedence.
struct AWSSettings {
    enum Identity {
        case keys(AWSCredentials)
        case web(role: String, tokenFile: String)
    }

    let environment: [String: String]
    private let profile: [String: String]
    /// The section that the profile's `services` names.
    private let services: [String: String]

    init(_ variables: [String: String] = ProcessEnvironment.all) throws {
        let environment = variables.mapValues { AWSSettings.trimmed($0[...]) }.filter { !$0.value.isEmpty }
        var sections: [String: [String: String]] = [:]
        for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            let path = environment[variable] ?? environment["HOME"].map { "\($0)/.aws/\(file)" }
            let text = path.flatMap { AWSSettings.read(AWSSettings.expanded($0, environment)) }
            AWSSettings.parse(text ?? "", into: &sections)
        }
        let name = environment["AWS_PROFILE"] ?? environment["AWS_DEFAULT_PROFILE"] ?? "default"
        guard let profile = sections[name] ?? (name == "default" ? [:] : nil) else {
            throw S3Failure(description: "$AWS_PROFILE: neither ~/.aws/credentials nor ~/.aws/config has \(name)")
        }
        self.environment = environment
        self.profile = profile
        services = profile["services"].flatMap { sections["services \($0)"] } ?? [:]
    }

    /// Replaces a leading `~`, `$NAME` and `${NAME}`. A file that has this very name comes first.
    private static func expanded(_ path: String, _ environment: [String: String]) -> String {
        guard access(path, F_OK) != 0 else { return path }
        let path = path.hasPrefix("~/") ? "${HOME}" + path.dropFirst() : path
        let pieces = path.split(separator: "$", omittingEmptySubsequences: false)
        return pieces.dropFirst().reduce(String(pieces[0])) { text, piece in
            let braces = piece.hasPrefix("{") ? 1 : 0
            let name = piece.dropFirst(braces).prefix { $0.isLetter || $0.isNumber || $0 == "_" }
            guard let value = environment[String(name)] else { return text + "$" + piece }
            return text + value + piece.dropFirst(name.count + 2 * braces)
        }
    }

    /// Reads an INI file as botocore does. A setting that is indented below another gets a name like `s3.endpoint_url`.
    private static func parse(_ text: String, into sections: inout [String: [String: String]]) {
        var section = ""
        var parent: (name: String, indent: Int)?
        for line in text.split(whereSeparator: \.isNewline) {
            let content = line.drop(while: \.isWhitespace)
            if content.hasPrefix("[") {
                let words = content.dropFirst().prefix { $0 != "]" }.split { $0.isWhitespace || "\"'".contains($0) }
                section = words.dropFirst(words.count > 1 && words[0] == "profile" ? 1 : 0).joined(separator: " ")
                parent = nil
            } else if content.first?.isLetter == true, let mark = content.firstIndex(where: "=:".contains) {
                let (value, indent) = (trimmed(content[mark...].dropFirst()), line.count - content.count)
                var name = trimmed(content[..<mark]).lowercased()
                if let outer = parent, indent > outer.indent {
                    name = "\(outer.name).\(name)"
                } else {
                    parent = (name, indent)
                }
                if !value.isEmpty { sections[section, default: [:]][name] = value }
            }
        }
    }

    /// A setting by its name in a profile, such as `ca_bundle` for `AWS_CA_BUNDLE`.
    subscript(name: String) -> String? { environment["AWS_" + name.uppercased()] ?? profile[name] }

    var region: String {
        environment["AWS_REGION"] ?? environment["AWS_DEFAULT_REGION"] ?? profile["region"] ?? "us-east-1"
    }

    private var ignoresEndpoints: Bool { self["ignore_configured_endpoint_urls"]?.lowercased() == "true" }
    private var hasKeyWithoutSecret: Bool {
        environment["AWS_ACCESS_KEY_ID"] != nil && environment["AWS_SECRET_ACCESS_KEY"] == nil
    }

    private func customEndpoint(of service: String) -> String? {
        let given: String? = environment["AWS_ENDPOINT_URL_" + service.uppercased()] ?? environment["AWS_ENDPOINT_URL"]
        return given ?? services[service + ".endpoint_url"] ?? profile["endpoint_url"]
    }

    func identity() throws -> Identity {
        if hasKeyWithoutSecret {
            throw S3Failure(description: "AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
        }
        let sources = [
            { (name: String) in environment["AWS_" + name.uppercased()] },
            // In a profile with a role, keys only serve to assume it.
            { (name: String) in profile[name] ?? (profile["role_arn"] == nil ? profile["aws_" + name] : nil) },
        ]
        for value in sources {
            if let id = value("access_key_id"), let secret = value("secret_access_key") {
                return .keys(AWSCredentials(id: id, secret: secret, token: value("session_token")))
            }
            if let role = value("role_arn"), let file = value("web_identity_token_file") {
                return .web(role: role, tokenFile: file)
            }
        }
        throw S3Failure(
            description: "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_ROLE_ARN and "
                + "AWS_WEB_IDENTITY_TOKEN_FILE, or the same in a profile. SSO, source_profile and instance "
                + "profiles are not supported: see docs/operations/backup.md#backups-in-s3"
        )
    }

    /// The URL of `s3` or `sts`, or of a bucket. A bucket's name is part of the host only if a wildcard
    /// certificate covers it, and by default only at AWS.
    func url(of service: String, in region: String, bucket: String? = nil) throws -> HTTPURL {
        func isLabel(_ text: String) -> Bool {
            text.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "-") }
        }
        var text: String
        var path = bucket.map { "/" + S3Request.escaped($0) } ?? "/"
        let style = profile["s3.addressing_style"]
        if let custom = customEndpoint(of: service), !ignoresEndpoints {
            text = custom.hasSuffix("/") ? String(custom.dropLast()) : custom
            if style == "virtual", let bucket, isLabel(bucket) {
                text = text.replacing("://", with: "://\(bucket).", maxReplacements: 1)
                path = "/"
            }
        } else {
            guard isLabel(region) else { throw S3Failure(description: "\(region) is not a region of AWS") }
            text = "\(service).\(region).\(AWSSettings.domain(of: region))"
            if style != "path", let bucket, isLabel(bucket) { (text, path) = ("\(bucket).\(text)", "/") }
            text = "https://" + text
        }
        guard let url = HTTPURL(text + path), url.userInfo == nil, !url.target.contains("?") else {
            throw S3Failure(description: "the endpoint of \(service) must be a URL such as https://host:9000")
        }
        return url
    }

    /// The domain of a region's partition of AWS. Source: `dnsSuffix` in botocore's partitions.json.
    private static func domain(of region: String) -> String {
        let partitions = [
            ("cn-", "amazonaws.com.cn"), ("eusc-", "amazonaws.eu"), ("us-iso-", "c2s.ic.gov"),
            ("us-isob-", "sc2s.sgov.gov"), ("us-isof-", "csp.hci.ic.gov"), ("eu-isoe-", "cloud.adc-e.uk"),
        ]
        return partitions.first { region.hasPrefix($0.0) }?.1 ?? "amazonaws.com"
    }

    /// The first 256 KiB of a text file, without surrounding whitespace.
    static func read(_ path: String) -> String? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 256 << 10)
        let count = fread(&bytes, 1, 256 << 10, file)
        bytes.removeSubrange(count...)
        // A comment in another encoding does no harm.
        let text = (try? ClusterConfiguration.decodeText(bytes, from: path)) ?? String(decoding: bytes, as: UTF8.self)
        return trimmed(text[...])
    }

    private static func trimmed(_ text: Substring) -> String {
        var text = text.drop(while: \.isWhitespace)
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}
