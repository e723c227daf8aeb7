import Testing

@testable import vencejo

@Suite struct MisspeltCommandTests {
    private func advice(_ line: String) -> String? {
        MisspeltCommand(in: line.split(separator: " ").map(String.init), of: Vencejo.self)?.description
    }

    @Test func `a misspelt command or subcommand gets the nearest name`() {
        #expect(advice("clustr") == "Unknown command 'clustr'. Did you mean 'vencejo cluster'?")
        for (line, meant) in [
            ("pubish lobby hi", "publish"), ("Status --json", "status"), ("help histroy", "history"),
            ("config chek --production", "config check"), ("takeover finsh", "takeover finish"),
        ] {
            #expect(advice(line)?.hasSuffix("'vencejo \(meant)'?") == true, "\(line)")
        }
    }

    @Test func `arguments, values of options and unrelated words get no suggestion`() {
        for line in ["", "help", "publish clustr hi", "backup check chek", "backup --to chek", "frobnicate"] {
            #expect(advice(line) == nil, "\(line)")
        }
    }
}
