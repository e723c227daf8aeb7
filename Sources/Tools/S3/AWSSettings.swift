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
    private var profile: [String: String] = [:]

    init(_ variables: [String: String] = ProcessEnvironment.all) throws {
        environment = variables.filter { !$0.value.isEmpty }
        let name = environment["AWS_PROFILE"] ?? "default"
        for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            let path = environment[variable] ?? environment["HOME"].map { "\($0)/.aws/\(file)" }
            var isSelected = false
            for line in (path.flatMap(AWSSettings.read) ?? "").split(whereSeparator: \.isNewline) {
                let sides = line.split(separator: "=", maxSplits: 1).map(AWSSettings.trimmed)
                if line.hasPrefix("[") {
                    let section = AWSSettings.trimmed(line.dropFirst().prefix { $0 != "]" })
                    isSelected = section == name || section == "profile \(name)"
                } else if isSelected, sides.count == 2, !sides[1].isEmpty, line.first?.isLetter == true {
                    // An indented line belongs to a nested setting.
                    profile[sides[0].lowercased()] = sides[1]
                }
            }
        }
        if profile.isEmpty, name != "default" {
            throw S3Failure(description: "$AWS_PROFILE: neither ~/.aws/credentials nor ~/.aws/config has \(name)")
        }
    }

    /// A setting by its name in a profile, such as `ca_bundle` for `AWS_CA_BUNDLE`.
    subscript(name: String) -> String? { environment["AWS_" + name.uppercased()] ?? profile[name] }

    var region: String {
        environment["AWS_REGION"] ?? environment["AWS_DEFAULT_REGION"] ?? profile["region"] ?? "us-east-1"
    }

    func identity() throws -> Identity {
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
                + "AWS_WEB_IDENTITY_TOKEN_FILE, or the same in a profile. See docs/operations/s3.md"
        )
    }

    /// The URL of `s3` or `sts`, or of a bucket. A bucket's name is part of the host only at AWS, and only if the
    /// wildcard certificate covers it.
    func url(of service: String, in region: String, bucket: String? = nil) throws -> HTTPURL {
        func isLabel(_ text: String) -> Bool {
            text.allSatisfy { $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "-") }
        }
        var text: String
        var path = bucket.map { "/" + S3Request.escaped($0) } ?? "/"
        if let custom = environment["AWS_ENDPOINT_URL_" + service.uppercased()] ?? self["endpoint_url"] {
            text = custom.hasSuffix("/") ? String(custom.dropLast()) : custom
        } else {
            guard isLabel(region) else { throw S3Failure(description: "\(region) is not a region of AWS") }
            text = "\(service).\(region).amazonaws.com\(region.hasPrefix("cn-") ? ".cn" : "")"
            if let bucket, isLabel(bucket) { (text, path) = ("\(bucket).\(text)", "/") }
            text = "https://" + text
        }
        guard let url = HTTPURL(text + path), url.userInfo == nil, !url.target.contains("?") else {
            throw S3Failure(description: "the endpoint of \(service) must be a URL such as https://host:9000")
        }
        return url
    }

    /// The first 256 KiB of a text file, without surrounding whitespace.
    static func read(_ path: String) -> String? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        return trimmed(
            String(unsafeUninitializedCapacity: 256 << 10) { fread($0.baseAddress!, 1, $0.count, file) }[...]
        )
    }

    private static func trimmed(_ text: Substring) -> String {
        var text = text.drop(while: \.isWhitespace)
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }
}
