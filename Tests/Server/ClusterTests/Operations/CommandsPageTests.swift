import Foundation
import ServerKit
import Testing

@Suite struct CommandsPageTests {
    @Test("docs/reference/commands.md matches the help of every command")
    func page() async throws {
        struct Dump: Decodable { let command: CommandHelp }
        let json = try await Executable.run(["--experimental-dump-help"]).lines.joined()
        let root = try JSONDecoder().decode(Dump.self, from: Data(json.utf8)).command
        try GeneratedPage("commands.md").check(against: GeneratedPage.linkingPages(in: root.markdown))
    }
}

/// A command, as ArgumentParser describes it.
private struct CommandHelp: Decodable {
    let commandName: String
    let superCommands: [String]?
    let abstract: String?
    let discussion: String?
    let defaultSubcommand: String?
    let subcommands: [CommandHelp]?
    let arguments: [ArgumentHelp]?
    let shouldDisplay: Bool

    private var fullName: String { ((superCommands ?? []) + [commandName]).joined(separator: " ") }

    /// This command's section, followed by those of its subcommands.
    var markdown: String {
        let children = (subcommands ?? []).filter { $0.shouldDisplay && $0.commandName != "help" }
        let arguments = (arguments ?? []).filter(\.isListed)
        var usage = [fullName] + arguments.compactMap(\.usage)
        if arguments.contains(where: { $0.usage == nil }) { usage.append("[options]") }
        if !children.isEmpty { usage.append(defaultSubcommand == nil ? "<subcommand>" : "[<subcommand>]") }

        var blocks = ["## \(fullName)", escaped(abstract), "```\n\(usage.joined(separator: " "))\n```"]
        blocks.append(escaped(discussion))
        if let defaultSubcommand { blocks.append("Default subcommand: `\(defaultSubcommand)`.") }
        blocks.append(table(of: "Argument", rows: arguments.map(\.cells)))
        blocks.append(table(of: "Subcommand", rows: children.map(\.cells)))
        return blocks.filter { !$0.isEmpty }.map { "\n\($0)\n" }.joined() + children.map(\.markdown).joined()
    }

    private var cells: [String] { ["[`\(commandName)`](#\(fullName.replacing(" ", with: "-")))", escaped(abstract)] }

    private func table(of subject: String, rows: [[String]]) -> String {
        guard !rows.isEmpty else { return "" }
        let lines = rows.map { "\n| \($0.map { $0.replacing("|", with: "\\|") }.joined(separator: " | ")) |" }
        return "| \(subject) | Meaning |\n|---|---|" + lines.joined()
    }
}

/// A positional argument, an option or a flag.
private struct ArgumentHelp: Decodable {
    struct Name: Decodable {
        let kind: String
        let name: String
    }

    let kind: String
    let names: [Name]?
    let valueName: String
    let abstract: String?
    let defaultValue: String?
    let allValues: [String]?
    let isOptional: Bool
    let isRepeating: Bool
    let shouldDisplay: Bool

    /// Every command has `--help` and `--version`, so the page's introduction covers them.
    var isListed: Bool { shouldDisplay && !(kind == "flag" && ["help", "version"].contains(valueName)) }

    private var syntax: String {
        guard kind != "positional" else { return "<\(valueName)>" + (isRepeating ? " ..." : "") }
        let spellings = (names ?? []).map { ($0.kind == "long" ? "--" : "-") + $0.name }.joined(separator: ", ")
        return kind == "flag" ? spellings : "\(spellings) <\(valueName)>"
    }

    /// Its part of the usage line, or nil if `[options]` covers it.
    var usage: String? {
        guard isOptional else { return syntax }
        return kind == "positional" ? "[\(syntax)]" : nil
    }

    var cells: [String] {
        var meaning = escaped(abstract)
        if let allValues, !allValues.isEmpty { meaning += " One of `\(allValues.joined(separator: "`, `"))`." }
        if let defaultValue, !defaultValue.isEmpty { meaning += " Default: `\(defaultValue)`." }
        return ["`\(syntax)`", meaning]
    }
}

/// Keeps Markdown from interpreting a help text, apart from its code spans and indented examples.
private func escaped(_ help: String?) -> String {
    (help ?? "").replacing(#/\n {4}.*|`[^`]*`|[<*]/#) { $0.output.count == 1 ? "\\\($0.output)" : String($0.output) }
}
