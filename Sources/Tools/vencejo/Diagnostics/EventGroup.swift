import Admin
import Primitives

/// Events that fit into one line: the same news from several nodes, or the same change to several partitions of a node.
struct EventGroup {
    typealias Row = (node: String, event: StatusReport.Event)

    /// In these kinds, events may differ in their partitions and numbers. Others must be equal.
    private static let repetitiveKinds: Set = ["damage", "owner", "peer", "placement", "quorum", "snapshot"]
    /// How many milliseconds after its first event a group takes further ones.
    private static let span: Timestamp = 5000

    /// That of the first event.
    let time: Timestamp
    let kind: String
    private var reporters: Set<String> = []
    /// The words of each event, and the separators between them.
    private var texts: [[Substring]] = []
    /// Each event's node and partitions. A repetition begins a new group, so that flapping stays visible.
    private var subjects: Set<[Substring]> = []

    private init(time: Timestamp, kind: String) { (self.time, self.kind) = (time, kind) }

    /// Groups events that are sorted by time.
    static func groups(of rows: [Row]) -> [EventGroup] {
        var groups: [EventGroup] = []
        var latest: [[Substring]: Int] = [:]
        for (node, event) in rows {
            let (words, varies) = (split(event.text), repetitiveKinds.contains(event.kind))
            let partitions = varies ? words.filter { partition($0) != nil } : []
            let shape = words.map { word -> Substring in
                guard varies else { return word }
                return partition(word) != nil ? "p0" : UInt64(word) != nil ? "0" : word
            }
            let key: [Substring] = [event.kind[...], partitions.isEmpty ? "" : node[...]] + shape
            let subject: [Substring] = [node[...]] + partitions
            var index = groups.count
            if let row = latest[key], event.time - groups[row].time <= span, !groups[row].subjects.contains(subject) {
                index = row
            } else {
                groups.append(EventGroup(time: event.time, kind: event.kind))
            }
            latest[key] = index
            groups[index].reporters.insert(node)
            groups[index].texts.append(words)
            groups[index].subjects.insert(subject)
        }
        return groups
    }

    var nodes: String { reporters.sorted().joined(separator: ",") }

    /// The common text, with a list for partitions that differ, and a range for numbers.
    var text: String {
        texts[0].indices.map { position -> String in
            let words = Set(texts.map { $0[position] })
            guard words.count > 1 else { return String(texts[0][position]) }
            let numbers = words.compactMap { UInt64($0) }.sorted()
            if let least = numbers.first, let most = numbers.last { return "\(least)-\(most)" }
            return EventGroup.list(words.compactMap { EventGroup.partition($0) }.sorted())
        }.joined()
    }

    /// The texts of the events. Empty if `text` is the same as all of them.
    var details: [String] {
        var seen: Set<String> = []
        let all = texts.map { $0.joined() }.filter { seen.insert($0).inserted }
        return all.count > 1 ? all : []
    }

    /// Keeps names such as `vencejo-0` in one piece.
    private static func split(_ text: String) -> [Substring] {
        func isInWord(_ character: Character) -> Bool {
            character.isLetter || character.isNumber || "-._".contains(character)
        }
        var pieces: [Substring] = []
        var rest = text[...]
        while let first = rest.first {
            let piece = rest.prefix { isInWord($0) == isInWord(first) }
            pieces.append(piece)
            rest = rest[piece.endIndex...]
        }
        return pieces
    }

    private static func partition(_ word: Substring) -> Int? {
        word.first == "p" ? UInt32(word.dropFirst()).map { Int($0) } : nil
    }

    /// For example `p0-p3,p7`.
    private static func list(_ sorted: [Int]) -> String {
        var text = ""
        for (index, number) in sorted.enumerated() {
            let continues = index > 0 && sorted[index - 1] == number - 1
            let isContinued = index + 1 < sorted.count && sorted[index + 1] == number + 1
            if continues, isContinued { continue }
            text += (index == 0 ? "" : continues ? "-" : ",") + "p\(number)"
        }
        return text
    }
}
