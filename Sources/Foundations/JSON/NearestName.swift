/// Suggests the right name for a misspelt one.
package enum NearestName {
    /// Returns a name that differs from `name` only in how its words are joined (`idempotencyKey`, `idempotency_key`)
    /// or in at most two letters (`chanel`, `channel`). Returns nil if there is none.
    package static func find(_ name: String, among names: [String]) -> String? {
        let wanted = letters(name)
        guard !wanted.isEmpty, wanted.count <= 64 else { return nil }
        var best: (name: String, distance: Int)?
        for candidate in names {
            let known = letters(candidate)
            let distance = distance(wanted, known)
            // Short words are often similar without being related.
            guard distance <= min(2, known.count / 2), distance < best?.distance ?? .max else { continue }
            best = (candidate, distance)
        }
        return best?.name
    }

    private static func letters(_ name: String) -> [UInt8] {
        name.lowercased().utf8.filter { $0 != UInt8(ascii: "_") && $0 != UInt8(ascii: "-") && $0 != 0x20 }
    }

    /// The number of letters to insert, remove or replace to get from one word to the other (Levenshtein distance).
    private static func distance(_ a: [UInt8], _ b: [UInt8]) -> Int {
        var row = Array(0...b.count)
        for (i, left) in a.enumerated() {
            var diagonal = row[0]
            row[0] = i + 1
            for (j, right) in b.enumerated() {
                let changed = diagonal + (left == right ? 0 : 1)
                diagonal = row[j + 1]
                row[j + 1] = min(changed, row[j] + 1, row[j + 1] + 1)
            }
        }
        return row[b.count]
    }
}
