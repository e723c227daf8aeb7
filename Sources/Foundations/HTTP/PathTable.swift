/// Finds the first of a few paths and prefixes that a request's path matches. Most of them are ruled out by their
/// lengths, without a look at their bytes.
package struct PathTable: Sendable {
    private struct Entry {
        /// Its place in `text`.
        let start: Int
        let count: Int
        let isPrefix: Bool
    }

    private var entries: [Entry] = []
    private var text: [UInt8] = []

    package init() {}

    /// `path` must not need percent-encoding.
    package mutating func append(_ path: String, isPrefix: Bool) {
        entries.append(Entry(start: text.count, count: path.utf8.count, isPrefix: isPrefix))
        text += path.utf8
    }

    /// Returns the position of the match, in the order of `append`.
    package func firstMatch(of head: HTTPRequestHead) -> Int? {
        head.fields.storage.withRun { message in
            let path = message.part(head.line.path.lowerBound, head.line.path.upperBound)
            return text.withRun { text in
                entries.firstIndex { entry in
                    (entry.isPrefix ? entry.count <= path.count : entry.count == path.count)
                        && path.part(0, entry.count).equals(text.part(entry.start, entry.start &+ entry.count))
                }
            }
        }
    }
}
