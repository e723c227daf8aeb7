import ArgumentParser
import JSON

/// A word of the command line that stands where a command belongs, and nearly names one. ArgumentParser only suggests
/// options.
struct MisspeltCommand: CustomStringConvertible {
    private let word: String
    /// The command that was probably meant, from the program's name on.
    private let suggestion: [String]

    init?(in arguments: [String], of root: any ParsableCommand.Type) {
        var (command, path) = (root, [root._commandName])
        for word in arguments.drop(while: { $0 == "help" }).prefix(while: { !$0.hasPrefix("-") }) {
            let subcommands = command.configuration.subcommands
            guard let next = subcommands.first(where: { $0._commandName == word }) else {
                guard let near = NearestName.find(word, among: subcommands.map { $0._commandName }) else { return nil }
                (self.word, suggestion) = (word, path + [near])
                return
            }
            command = next
            path.append(word)
        }
        return nil
    }

    var description: String { "Unknown command '\(word)'. Did you mean '\(suggestion.joined(separator: " "))'?" }
}
