import PostgresOutbox
import Testing

@testable import Postgres

@Suite struct OutboxQuotingTests {
    @Test("no name of a table or channel ends its quotation in SQL")
    func quoting() {
        #expect(OutboxSQL(table: "My.a\"\u{301};").table == "\"My\".\"a\"\"\u{301};\"")
        #expect(OutboxSQL.literal(#"a'\"#) == #"E'a''\\'"#)
        #expect(OutboxSQL(table: "s.a$$").schema(channel: "c").hasSuffix("END $_$;"))
        #expect(OutboxSQL(table: "a$$").schema(channel: "c").hasSuffix("END $__$;"))
    }

    @Test func `the spaces that jsonb adds do not count, and those in strings stay`() {
        func fitted(_ limit: Int, isJSONB: Bool = true) -> String {
            let (key, text) = (OutboxRowKey(id: 1, digest: []), #"{"a \" b": ["c \\", 1, 2]}"#)
            var row = OutboxRow(key: key, method: "", payload: Array(text.utf8), isTruncated: false, ageMilliseconds: 0)
            row.fit(into: limit, isJSONB: isJSONB)
            return row.isTruncated ? "cut" : String(decoding: row.payload, as: UTF8.self)
        }
        #expect(fitted(23) == #"{"a \" b":["c \\",1,2]}"#)
        #expect(fitted(22) == "cut" && fitted(23, isJSONB: false) == "cut")
    }

    @Test func `an error that may quote a password is not passed on`() {
        #expect(PostgresConnection.mayQuotePassword(#"could not translate host name "a;Username=v;Password=secret""#))
        #expect(PostgresConnection.mayQuotePassword(#"database "shop?PWD=secret" does not exist"#))
        #expect(!PostgresConnection.mayQuotePassword(#"password authentication failed for user "vencejo""#))
    }
}
