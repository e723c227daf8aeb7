import TOML
import Testing

/// `a = 1` as the member of a table.
private func member(_ key: String, _ value: TOMLNode) -> TOMLMember { TOMLMember(key: key, value: value) }

@Suite struct DocumentTests {
    @Test("every form of a value is read")
    func values() throws {
        let forms: [(String, TOMLNode)] = [
            ("true", .boolean(true)), ("false", .boolean(false)),
            ("0", .integer(0)), ("-17", .integer(-17)), ("+99", .integer(99)), ("1_000", .integer(1000)),
            ("0xDEAD_beef", .integer(0xdead_beef)), ("0o755", .integer(0o755)), ("0b1101", .integer(13)),
            ("-9223372036854775808", .integer(.min)),
            ("0.5", .float(0.5)), ("-3.1_4e-2", .float(-0.0314)), ("5E+22", .float(5e22)), ("1e6", .float(1e6)),
            ("-inf", .float(-.infinity)), ("+inf", .float(.infinity)),
            (#""a\tb\n\"\\ é \u00e9 \U0001F600""#, .string("a\tb\n\"\\ é é 😀")), (#"'C:\new'"#, .string(#"C:\new"#)),
            ("\"\"", .string("")), ("''", .string("")), ("\"#\" # \"", .string("#")),
            ("\"\"\"\r\none\r\n \"two\" \\  \n\n   three\"\"\"", .string("one\n \"two\" three")),
            ("'''\\ ''x'''''", .string("\\ ''x''")), ("\"\"\"\"\"\"", .string("")),
            ("[]", .array([])), ("[ 1, # one\n\n 2, ]", .array([.integer(1), .integer(2)])),
            ("[[1], ['a']]", .array([.array([.integer(1)]), .array([.string("a")])])),
            ("{}", .table([])),
            (
                "{ b.c = 1, a = 2, b.'d e' = 3 }",
                .table([
                    member("b", .table([member("c", .integer(1)), member("d e", .integer(3))])),
                    member("a", .integer(2)),
                ])
            ),
        ]
        for (text, value) in forms {
            let root = try TOMLNode.parse("key = \(text)")
            #expect(root == .table([member("key", value)]), "\(text)")
        }
        for text in [
            "2024-02-29", "23:59:59.25", "1979-05-27T07:32:00Z", "1979-05-27 07:32:00-08:00", "1979-05-27t07:32:00.999",
        ] {
            #expect(try TOMLNode.parse("k = [\(text)]") == .table([member("k", .array([.dateTime(text)]))]), "\(text)")
        }
    }

    @Test("tables are put together from headers, dotted keys and elements")
    func tables() throws {
        let root = try TOMLNode.parse(
            """
            top = 1
            [a.b.c]
            x = 1
            [a]   # after a table in it
            y = 2
            b.z = 3
            [ list . "in" ]
            [[node]]
            id = 'n1'
            [node.disk]
            size = 4
            [[node]]
            [[node.port]]
            [[node.port]]
            number = 5
            """
        )
        let c = TOMLNode.table([member("x", .integer(1))])
        let second = TOMLNode.table([member("port", .array([.table([]), .table([member("number", .integer(5))])]))])
        #expect(
            root
                == .table([
                    member("top", .integer(1)),
                    member(
                        "a",
                        .table([
                            member("b", .table([member("c", c), member("z", .integer(3))])), member("y", .integer(2)),
                        ])
                    ),
                    member("list", .table([member("in", .table([]))])),
                    member(
                        "node",
                        .array([
                            .table([
                                member("id", .string("n1")), member("disk", .table([member("size", .integer(4))])),
                            ]),
                            second,
                        ])
                    ),
                ])
        )
        #expect(try TOMLNode.parse("") == .table([]))
        #expect(try TOMLNode.parse("\r\n# end") == .table([]))
        let accents = try TOMLNode.parse("'\u{e9}' = 1\n'e\u{301}' = 2")
        guard case .table(let members) = accents else { return }
        #expect(members.count == 2, "two spellings of é are two keys")
    }

    @Test(
        "a syntax error is reported with its position and a suggested fix",
        arguments: [
            ("[[[node]", 1, 3, "too many brackets"),
            ("[.log]", 1, 2, "a name is missing here"),
            ("[ÜBER]", 1, 2, "others need double quotes around them"),
            ("[", 1, 2, "a name is missing here"),
            ("[]", 1, 2, "a name is missing here"),
            ("[log\nx = 1", 1, 5, "must end with ]"),
            ("[[node]\n", 1, 8, "must end with ]]"),
            ("[node]]", 1, 7, "this bracket closes nothing"),
            ("a={b=[}", 1, 7, "a value is missing here"),
            ("[log]\nname = \n", 2, 8, "a value is missing here"),
            ("name", 1, 5, "there must be a = and a value"),
            ("name: 'x'", 1, 5, "write = instead of :"),
            ("größe = 1", 1, 3, "others need double quotes around them"),
            ("é = 1", 1, 1, "others need double quotes around them"),
            ("# ÄÖÜ\nname = geheim", 2, 8, "strings need double quotes"),
            ("time = 5s", 1, 8, "numbers with a unit"),
            ("on = True", 1, 6, "lower case"),
            ("on = yes", 1, 6, "write true or false"),
            ("name = “x”", 1, 8, "typographic quotes"),
            ("name = \"é, x", 1, 8, "this string has no closing \""),
            ("name = 'x\ny = 1", 1, 8, "this string has no closing '"),
            ("name = '''x\ny = 1", 1, 8, "this string has no closing '''"),
            (#"path = "C:\data""#, 1, 11, #"write a backslash as \\"#),
            (#"x = "\u12""#, 1, 6, #"\u needs 4 hexadecimal digits"#),
            (#"x = "\ud800""#, 1, 6, "Unicode has no such character"),
            ("port = 08000", 1, 8, "no leading zeros"),
            ("port = 9223372036854775808", 1, 8, "too large"),
            ("port = 10,000", 1, 10, "large numbers are written 10_000"),
            ("port = 1 ; x", 1, 10, "comments begin with #"),
            ("port = 1 // x", 1, 10, "comments begin with #"),
            ("port = 1 name = 2", 1, 10, "the line must end here"),
            ("list = [1, 2\n[log]", 2, 1, "because of the [ in line 1"),
            ("list = [1,\n", 1, 8, "this list has no closing ]"),
            ("list = [1,, 2]", 1, 11, "a value is missing here"),
            ("r = { a = 1,\n b = 2 }", 1, 5, "must be on one line"),
            ("r = { a = 1, }", 1, 14, "no comma before a }"),
            ("r = { a = 1 b = 2 }", 1, 13, "a comma or a } here"),
            ("a = 1\n\na = 2", 3, 1, "this name is already set: remove one of the two (see line 1)"),
            ("x = 'a\u{0}b'", 1, 7, "invisible character here, number 0"),
            ("# a\u{1b}b", 1, 4, "invisible character here, number 27"),
            ("a = 1\rb = 2", 1, 6, "invisible character here, number 13"),
        ]
    )
    func mistakes(text: String, line: Int, column: Int, advice: String) throws {
        let error = try #require(throws: TOMLSyntaxError.self) { try TOMLNode.parse(text) }
        #expect(error.line == line && error.column == column && error.reason.contains(advice), "\(error)")
        #expect(!error.reason.contains("geheim"), "what may be a secret is not repeated")
    }

    @Test("a complete table cannot be extended")
    func closedTables() throws {
        for text in [
            "[a]\n[a]", "[a]\n[[a]]", "[[a]]\n[a]", "a = 1\n[a]", "a = 1\n[a.b]", "a = 1\na.b = 2", "a = {}\na.b = 2",
            "a = {}\n[a.b]", "a = []\n[[a]]", "a = [{}]\n[a.b]", "a.b = 1\n[a]", "a.b = 1\n[[a]]", "a.b = 1\na.b.c = 2",
            "[a.b]\n[a]\nb.c = 1", "[[a.b]]\n[a]\nb.c = 1", "[a.b.c]\n[a]\nb.x = 1\n[a.b]", "a = { b = 1, b = 2 }",
            "a = { b = {}, b.c = 2 }", "a = { b.c = 1, b = 2 }",
        ] {
            #expect(throws: TOMLSyntaxError.self, "\(text)") { try TOMLNode.parse(text) }
        }
    }

    @Test(
        "malformed numbers, dates and strings are refused",
        arguments: [
            "1_", "_1", "1__0", "0x", "0xg", "+0x1", "1.", ".5", "1.e5", "1e", "1e5.5", "00", "-01", "1-2", "infinity",
            "2023-02-29", "2024-13-01", "2024-00-10", "2024-01-00", "24:00:00", "07:60:00", "07:32", "07:32:00.",
            "2024-01-01T", "2024-01-01T07:32:00+25:00", "2024-01-01T07:32:00+0100", "07:32:00Z", "\"\\e\"", "\"\\ a\"",
            "'a' 'b'", "", "=", "]", "\"a\nb\"", "2100-02-29", "2024-04-31",
        ]
    )
    func noValue(text: String) {
        #expect(throws: TOMLSyntaxError.self) { try TOMLNode.parse("key = \(text)\n") }
    }
}
