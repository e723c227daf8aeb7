/// The names of commands and subcommands with their categories, as the rules of access control lists use them.
package final class CommandCatalog: Sendable {
    struct Entry: Sendable {
        /// In lower case. That of a subcommand is `container|subcommand`.
        let name: String
        let categories: Command.Categories
        /// The numbers of a container's subcommands.
        let subcommands: Range<Int>
        let isForScripts: Bool
    }

    let entries: [Entry]
    private let numbers: [String: Int]

    /// What scripts can call. Their calls are checked on every replica, whatever commands its server has.
    static let ofScripts = CommandCatalog(Command.onKeys, others: ScriptRun.otherNames)

    /// - Parameter others: names that rules may mention although the server has no such command.
    package init(_ commands: [Command], others: [String]) {
        var entries: [Entry] = []
        for command in commands {
            let first = entries.count + 1
            entries.append(Entry(command, first..<first + command.subcommands.count))
            entries += command.subcommands.map { Entry($0, 0..<0) }
        }
        entries += others.map { Entry(name: $0, categories: [], subcommands: 0..<0, isForScripts: true) }
        self.entries = entries
        numbers = Dictionary(entries.enumerated().map { ($1.name, $0) }) { first, _ in first }
    }

    /// Returns the number of a command or subcommand, by its whole name in lower case.
    package func number(of name: String) -> Int? { numbers[name] }

    /// The names of the commands and subcommands in a category.
    package func names(in category: Command.Categories) -> [String] {
        entries.filter { $0.categories.contains(category) }.map(\.name)
    }
}

extension CommandCatalog.Entry {
    fileprivate init(_ command: Command, _ subcommands: Range<Int>) {
        self.init(
            name: command.name,
            categories: command.categories,
            subcommands: subcommands,
            isForScripts: !command.flags.contains(.noscript)
        )
    }
}
