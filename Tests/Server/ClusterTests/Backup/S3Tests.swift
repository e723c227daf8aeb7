import Foundation
import HTTP
import TestKit
import Testing

@testable import S3
@testable import vencejo

/// Where `scripts/test` installs SeaweedFS.
private let weed = Checkout.root + "/.build/seaweedfs/bin/weed"

extension RealProcesses {
    @Suite(.enabled(if: Python.has("tomllib") && succeeds(weed, ["version"]), "needs Python and SeaweedFS"))
    struct BucketTests {
        private func drill(_ arguments: [String]) async throws {
            let run = try await Python.run("Buckets/drills.py", [Executable.vencejo(), weed] + arguments, within: 3600)
            #expect(run.exit == .code(0), "\(run.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("backups go to S3 and back despite faults, and an interrupted upload leaves nothing")
        func faults() async throws { try await drill(Effort.of(["chains"], thorough: [])) }

        @Test("2 GB go to S3 and back in 128 MiB while connections are cut", .thorough)
        func memory() async throws { try await drill(["2048"]) }
    }
}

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

    @Test("a key is resolved like a path")
    func keys() { #expect(S3Path("s3://b//a/./x/../c//")?.description == "s3://b/a/c") }

    @Test("a backup of any size fits into 10,000 parts", arguments: [0, 75 << 30, 80 << 30, 5 << 40] as [Int])
    func parts(size: Int) { #expect(S3Upload.partSize(for: size) >= max(5 << 20, (size + size / 10) / 10_000)) }
}
