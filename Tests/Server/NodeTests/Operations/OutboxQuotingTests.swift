import Postgres
import Testing

@Suite struct OutboxQuotingTests {
    @Test("no name of a table or channel ends its quotation in SQL")
    func quoting() {
        #expect(OutboxSQL(table: "My.a\"\u{301};").table == "\"My\".\"a\"\"\u{301};\"")
        #expect(OutboxSQL.literal(#"a'\"#) == #"E'a''\\'"#)
        #expect(OutboxSQL(table: "a$$").schema(channel: "c").hasSuffix("END $_$;"))
    }
}
