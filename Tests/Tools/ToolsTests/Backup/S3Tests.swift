import Foundation
import HTTP
import Testing

@testable import HTTPClient
@testable import S3

@Suite struct S3Tests {
    @Test("signatures are those of the examples in Amazon's documentation")
    func signatures() throws {
        let keys = AWSCredentials(id: "AKIAIOSFODNN7EXAMPLE", secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
        let put = ["date": "Fri, 24 May 2013 00:00:00 GMT", "x-amz-storage-class": "REDUCED_REDUNDANCY"]
        let text = Array("Welcome to Amazon S3.".utf8)
        let examples = [
            "f0e8bdb87c964420e857bd35": S3Request(method: "GET", key: "test.txt", headers: ["range": "bytes=0-9"]),
            "98ad721746da40c64f1a55b7": S3Request(method: "PUT", key: "test$file.text", headers: put, body: text),
            "fea454ca298b7da1c68078a5": S3Request(method: "GET", query: ["lifecycle": ""]),
            "34b48302e7b5fa45bde8084f": S3Request(method: "GET", query: ["prefix": "J", "max-keys": "2"]),
        ]
        for (beginning, request) in examples {
            let host = "examplebucket.s3.amazonaws.com"
            let signed = try request.signed(host: host, root: "", region: "us-east-1", by: keys, at: 1_369_353_600_000)
            #expect(signed.headers["authorization"]?.contains("Signature=" + beginning) == true, "\(signed)")
        }
    }

    @Test("a bucket is part of the host only at AWS, and only if its name has no dots")
    func addresses() throws {
        func url(_ bucket: String, _ variables: [String: String] = [:]) throws -> HTTPURL {
            try AWSSettings(variables).url(of: "s3", in: "eu-west-3", bucket: bucket)
        }
        #expect(try url("b") == HTTPURL("https://b.s3.eu-west-3.amazonaws.com/"))
        #expect(try url("a.b") == HTTPURL("https://s3.eu-west-3.amazonaws.com/a.b"))
        #expect(try url("b", ["AWS_ENDPOINT_URL_S3": "http://[::1]:9000/s3/"]) == HTTPURL("http://[::1]:9000/s3/b"))
        #expect(throws: S3Failure.self) { try url("b", ["AWS_ENDPOINT_URL": "localhost:9000"]) }
    }

    @Test(
        "a region has the domain of its partition, as in botocore",
        arguments: [
            ("eusc-de-east-1", "amazonaws.eu"), ("eu-central-1", "amazonaws.com"), ("cn-north-1", "amazonaws.com.cn"),
            ("us-gov-west-1", "amazonaws.com"), ("us-iso-east-1", "c2s.ic.gov"), ("us-isob-east-1", "sc2s.sgov.gov"),
            ("us-isof-south-1", "csp.hci.ic.gov"), ("eu-isoe-west-1", "cloud.adc-e.uk"),
        ]
    )
    func partitions(region: String, domain: String) throws {
        let settings = try AWSSettings([:])
        #expect(try settings.url(of: "s3", in: region, bucket: "b") == HTTPURL("https://b.s3.\(region).\(domain)/"))
        #expect(try settings.url(of: "sts", in: region) == HTTPURL("https://sts.\(region).\(domain)/"))
    }

    @Test("a profile is read as botocore reads it, with its services")
    func profiles() throws {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: file) }
        let text = """
            [profile 'my p']
              region: eu-west-3
              endpoint_url = http://general
              services = local
            [services local]
            s3 =
              endpoint_url = http://special:9000
            """
        try text.write(toFile: file, atomically: true, encoding: .utf8)
        let settings = try AWSSettings(["AWS_CONFIG_FILE": file, "AWS_DEFAULT_PROFILE": "my p\n"])
        #expect(settings.region == "eu-west-3")
        #expect(try settings.url(of: "s3", in: "a", bucket: "b") == HTTPURL("http://special:9000/b"))
        #expect(try settings.url(of: "sts", in: "a") == HTTPURL("http://general/"))
    }

    @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian])
    func `a file under ~ is read as PowerShell writes it`(encoding: String.Encoding) throws {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: file) }
        try "\u{FEFF}[default]\r\nregion = eu-west-3\r\n".data(using: encoding)?.write(to: file)
        let home = file.deletingLastPathComponent().path
        let settings = try AWSSettings(["HOME": home, "AWS_CONFIG_FILE": "~/" + file.lastPathComponent])
        #expect(settings.region == "eu-west-3")
    }

    @Test func `an addressing style and a key without its secret mean what they do in botocore`() throws {
        let file = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString).path
        defer { try? FileManager.default.removeItem(atPath: file) }
        let text = "[default]\naws_access_key_id = a\naws_secret_access_key = b\ns3 =\n  addressing_style = virtual"
        try text.write(toFile: file, atomically: true, encoding: .utf8)
        let variables = ["AWS_CONFIG_FILE": file, "AWS_ENDPOINT_URL": "http://store", "AWS_ACCESS_KEY_ID": "c"]
        let settings = try AWSSettings(variables)
        #expect(throws: S3Failure.self) { try settings.identity() }
        #expect(try settings.url(of: "s3", in: "a", bucket: "b") == HTTPURL("http://b.store/"))
    }

    @Test("a key is resolved like a path")
    func keys() { #expect(S3Path("s3://b//a/./x/../c//")?.description == "s3://b/a/c") }

    @Test("a backup of any size fits into 10,000 parts", arguments: [0, 75 << 30, 80 << 30, 5 << 40] as [Int])
    func parts(size: Int) { #expect(S3Upload.partSize(for: size) >= max(5 << 20, (size + size / 10) / 10_000)) }

    @Test("only an answer that may change counts as an outage, also if it comes with status 200")
    func outages() {
        func isOutage(_ status: UInt16, _ body: String = "") -> Bool? {
            HTTPClient.Response(status: status, body: Array(body.utf8), headers: [:]).failure(expecting: "R")?.isOutage
        }
        for status: UInt16 in [200, 408, 429, 500, 502, 503, 504] { #expect(isOutage(status) == true) }
        for status: UInt16 in [300, 400, 403, 404, 501] { #expect(isOutage(status, "</R>") == false) }
        for code in ["InternalError", "SlowDown", "RequestTimeout", "IncompleteBody", "ThrottlingException"] {
            #expect(isOutage(400, "<Code>\(code)</Code>") == true)
        }
        #expect(isOutage(200, "<Code>AccessDenied</Code>") == false)
        #expect(isOutage(200, "<R></R>") == nil)
    }

    @Test("the store's time is read in months of one digit and of two")
    func dates() {
        let days: [String: UInt64] = ["Wed, 30 Sep": 272, "Thu, 01 Oct": 273]
        for (date, day) in days {
            let response = HTTPClient.Response(status: 200, body: [], headers: ["date": "\(date) 1970 00:00:00 GMT"])
            let expected: UInt64 = day * 86_400_000
            #expect(response.time("date") == expected)
        }
    }

    @Test("incomplete credentials, an unknown profile and a malformed region are refused")
    func badSettings() {
        for name in ["AWS_ACCESS_KEY_ID", "AWS_ROLE_ARN"] {
            #expect(throws: S3Failure.self) { try AWSSettings([name: "a", "AWS_SECRET_ACCESS_KEY": " "]).identity() }
        }
        #expect(throws: S3Failure.self) { try AWSSettings(["AWS_PROFILE": "a"]) }
        #expect(throws: S3Failure.self) { try AWSSettings([:]).url(of: "s3", in: "a.b") }
    }
}
