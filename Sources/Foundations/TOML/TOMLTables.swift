/// A part of a key, such as `retention` in `log.retention = 3`.
struct TOMLKey {
    let text: String
    /// Where it begins in the document.
    let position: Int
    let line: Int
}

/// `a.b.c`: the table `b` in the table `a`, and the key `c` in it.
struct TOMLPath {
    var parents: [TOMLKey] = []
    var last: TOMLKey

    var count: Int { parents.count + 1 }
}

/// Why a key cannot be added. `earlier` is the position of the one that it contradicts.
struct TOMLConflict: Error {
    let key: TOMLKey
    let earlier: Int
    let reason: String
}

/// The tables of a document while it is read, with TOML's rules on who may add to which table.
///
/// Tables refer to each other by number, and a dictionary finds their keys, so that each step takes constant time.
struct TOMLTables {
    /// What a key stands for.
    private enum Content {
        /// Complete. Inline tables and arrays of values are among these: nothing can be added to them.
        case value(TOMLNode)
        case table(Int)
        /// `[[key]]`, an index of `lists`.
        case list(Int)
    }

    /// How a table was first mentioned.
    private enum Origin {
        /// In the header of a table that is in it: `[a.b]` implies `a`.
        case implied
        /// By a header of its own.
        case header
        /// As a part of a dotted key: `a.b = 1`.
        case dottedKey
    }

    private struct Member {
        let key: TOMLKey
        let content: Content
    }

    private struct Table {
        var origin: Origin
        var members: [Member] = []
    }

    /// Compares keys by their bytes. `String` treats composed and decomposed é as equal.
    private struct Place: Hashable {
        let table: Int
        let key: [UInt8]

        init(_ table: Int, _ key: TOMLKey) {
            self.table = table
            self.key = Array(key.text.utf8)
        }
    }

    static let root = 0

    private var tables = [Table(origin: .header)]
    /// The elements of `[[key]]`, by their numbers in `tables`.
    private var lists: [[Int]] = []
    /// Indices of members in their tables.
    private var places: [Place: Int] = [:]

    /// Makes a table that no other one contains, for the keys between `{` and `}`.
    mutating func addInlineTable() -> Int { addTable(.header) }

    /// The table with all that it contains.
    func node(_ table: Int) -> TOMLNode {
        .table(
            tables[table].members.map { member in
                let value: TOMLNode =
                    switch member.content {
                    case .value(let value): value
                    case .table(let inner): node(inner)
                    case .list(let list): .array(lists[list].map(node))
                    }
                return TOMLMember(key: member.key.text, value: value, line: member.key.line)
            }
        )
    }

    /// `path = value` in a table.
    mutating func set(_ path: TOMLPath, to value: TOMLNode, in table: Int) throws(TOMLConflict) {
        var table = table
        for key in path.parents {
            guard let member = member(key, of: table) else {
                table = add(key, .dottedKey, to: table)
                continue
            }
            guard case .table(let inner) = member.content else { throw noTable(key, member) }
            guard tables[inner].origin != .header else {
                throw conflict(key, member, "this table has a header of its own: write the setting there")
            }
            tables[inner].origin = .dottedKey
            table = inner
        }
        if let member = member(path.last, of: table) {
            throw conflict(path.last, member, "this name is already set: remove one of the two")
        }
        add(path.last, .value(value), to: table)
    }

    /// `[path]`. Returns the table to which the following lines belong.
    mutating func openTable(_ path: TOMLPath) throws(TOMLConflict) -> Int {
        let parent = try parent(of: path)
        guard let member = member(path.last, of: parent) else { return add(path.last, .header, to: parent) }
        switch member.content {
        case .value: throw noTable(path.last, member)
        case .list: throw conflict(path.last, member, "this table has [[ ]] elsewhere: write it the same way here")
        case .table(let table):
            guard tables[table].origin == .implied else {
                throw conflict(path.last, member, "this table is already defined: put all of its settings together")
            }
            tables[table].origin = .header
            return table
        }
    }

    /// `[[path]]`. Returns the table to which the following lines belong.
    mutating func openElement(_ path: TOMLPath) throws(TOMLConflict) -> Int {
        let parent = try parent(of: path)
        let table = addTable(.header)
        guard let member = member(path.last, of: parent) else {
            add(path.last, .list(lists.count), to: parent)
            lists.append([table])
            return table
        }
        switch member.content {
        case .value: throw noTable(path.last, member)
        case .table: throw conflict(path.last, member, "this table has no [[ ]] elsewhere: write it the same way here")
        case .list(let list): lists[list].append(table)
        }
        return table
    }

    /// The table that contains the last part of a header. In a list, it is the newest element.
    private mutating func parent(of path: TOMLPath) throws(TOMLConflict) -> Int {
        var table = TOMLTables.root
        for key in path.parents {
            guard let member = member(key, of: table) else {
                table = add(key, .implied, to: table)
                continue
            }
            switch member.content {
            case .value: throw noTable(key, member)
            case .table(let inner): table = inner
            case .list(let list): table = lists[list].last ?? table
            }
        }
        return table
    }

    private func member(_ key: TOMLKey, of table: Int) -> Member? {
        places[Place(table, key)].map { tables[table].members[$0] }
    }

    private mutating func add(_ key: TOMLKey, _ content: Content, to table: Int) {
        places[Place(table, key)] = tables[table].members.count
        tables[table].members.append(Member(key: key, content: content))
    }

    private mutating func add(_ key: TOMLKey, _ origin: Origin, to table: Int) -> Int {
        let inner = addTable(origin)
        add(key, .table(inner), to: table)
        return inner
    }

    private mutating func addTable(_ origin: Origin) -> Int {
        tables.append(Table(origin: origin))
        return tables.count - 1
    }

    private func noTable(_ key: TOMLKey, _ earlier: Member) -> TOMLConflict {
        conflict(key, earlier, "this name already has a value, and cannot be a table too")
    }

    private func conflict(_ key: TOMLKey, _ earlier: Member, _ reason: String) -> TOMLConflict {
        TOMLConflict(key: key, earlier: earlier.key.position, reason: reason)
    }
}
