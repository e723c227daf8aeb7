import SystemOpenSSL
import Testing

private func hex(_ bytes: [UInt8]) -> String {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
}

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

@Suite struct DigestTests {
    @Test("SHA-1 and SHA-256 give the published digests, including for empty input")
    func digests() throws {
        #expect(hex(try Digest.sha1(bytes("abc"))) == "a9993e364706816aba3e25717850c26c9cd0d89d")
        #expect(hex(try Digest.sha1([])) == "da39a3ee5e6b4b0d3255bfef95601890afd80709")
        #expect(
            hex(try Digest.sha256(bytes("abc")))
                == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        )
        #expect(
            hex(try Digest.sha256([])) == "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        )
    }

    @Test("HMAC-SHA-256 gives the codes of RFC 4231, with an empty and with a long key too")
    func codes() throws {
        #expect(
            hex(try Digest.hmacSHA256(key: bytes("Jefe"), message: bytes("what do ya want for nothing?")))
                == "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        )
        let long = [UInt8](repeating: 0xaa, count: 131)
        let message = bytes("Test Using Larger Than Block-Size Key - Hash Key First")
        #expect(
            hex(try Digest.hmacSHA256(key: long, message: message))
                == "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        )
        #expect(
            hex(try Digest.hmacSHA256(key: [], message: []))
                == "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad"
        )
    }

    @Test(
        "a prepared key gives the codes of RFC 4231 again and again",
        arguments: [(Hash.sha256, "58b964ec3843"), (.sha384, "39ecfab21649"), (.sha512, "070a38bce737")]
    )
    func preparedKey(hash: Hash, end: String) throws {
        let key = try HMACKey(bytes("Jefe"), hash: hash)
        let message = bytes("so what do ya want for nothing?").dropFirst(3)
        for _ in 0..<2 { #expect(hex(try key.code(for: message)).hasSuffix(end)) }
    }

    @Test(
        "only a key that is longer than a block of its hash is hashed first",
        arguments: [
            (Hash.sha256, 64, "3070618169ad"), (.sha256, 65, "dd0a8b651b6e"), (.sha384, 128, "7a6f920cd42d"),
            (.sha384, 129, "7d112ab22ccd"), (.sha512, 128, "dc0b042bde9d"), (.sha512, 129, "ecbcd9aa1406"),
        ]
    )
    func longKey(hash: Hash, count: Int, end: String) throws {
        let key = try HMACKey([UInt8](repeating: 7, count: count), hash: hash)
        #expect(hex(try key.code(for: bytes("hello")[...])).hasSuffix(end))
    }

    @Test("equality looks at every byte and at the length")
    func equality() {
        #expect(Digest.constantTimeEqual([], []))
        #expect(Digest.constantTimeEqual([1, 2, 3], [1, 2, 3]))
        #expect(!Digest.constantTimeEqual([1, 2, 3], [1, 2, 4]))
        #expect(!Digest.constantTimeEqual([1, 2, 3], [1, 2]))
        #expect(!Digest.constantTimeEqual([], [0]))
    }

    @Test("random bytes do not repeat")
    func random() throws {
        #expect(try SecureRandom.bytes(count: 0).isEmpty)
        #expect(try SecureRandom.bytes(count: 32).count == 32)
        #expect(try SecureRandom.bytes(count: 32) != SecureRandom.bytes(count: 32))
    }
}
