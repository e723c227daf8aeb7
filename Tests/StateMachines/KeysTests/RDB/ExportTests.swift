import Primitives
import RESP
import Testing

@testable import Keys

@Suite("RDB export") struct ExportTests {
    @Test("a key that is there all the time is in the file once, though the table shrinks meanwhile")
    func once() throws {
        var redis = KeyspaceSession()
        let value = String(repeating: "v", count: 300)
        for number in 0..<20_000 { _ = redis("SET key\(number) \(value)") }
        var export = KeyExport(partitions: [0])
        var found: [String: Int] = [:]
        var parts = 0
        _ = export.begin(functions: [UInt8](repeating: 0, count: 10))
        while let question = export.question {
            let batch = try question.batch.withUnsafeBytes { bytes throws(DecodeError) in try KeyBatch(decoding: bytes)
            }
            guard case .command(let database, let arguments)? = batch.items.first else { break }
            var reply = RESPWriter()
            try StoredCall(arguments, database: database).lend { call in
                Result { try redis.keys.exportRows(call, &reply) }
            }.get()
            // *2, the position, and the rows, which are the last bulk string.
            let lines = reply.bytes.split(separator: 10, maxSplits: 4, omittingEmptySubsequences: false)
            let next = try #require(Decimal.unsigned(lines[2].dropLast()))
            let rows = Array(lines[4].dropLast(2))
            _ = export.take(next: next, rows: rows)
            var reader = RDBReader(rows[...], limit: 1 << 20)
            while !reader.isAtEnd {
                let (type, key, value) = (reader.byte(), reader.string(), reader.string())
                #expect(type == 0 && value?.count == 300)
                found[String(decoding: key ?? [], as: UTF8.self), default: 0] += 1
            }
            // Nine of ten keys go, those of later parts too.
            for number in 0..<20_000 where number % 10 != 0 && number % 7 == parts % 7 { _ = redis("DEL key\(number)") }
            parts += 1
        }
        #expect(parts > 16 + 3, "one for each database, and several for the first")
        #expect(found.values.allSatisfy { $0 == 1 })
        for number in stride(from: 0, to: 20_000, by: 10) { #expect(found["key\(number)"] == 1, "key\(number)") }
    }
}
