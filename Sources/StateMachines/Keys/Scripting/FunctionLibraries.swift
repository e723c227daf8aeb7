import Lua
import Primitives

/// Functions that clients have loaded and call by name. This is replicated state.
struct FunctionLibraries: Sendable {
    /// The size limit for all libraries together.
    static let bytesMax = 16 << 20

    struct Function: Equatable, Sendable {
        var name: [UInt8]
        var description: [UInt8]?
        var flags: ScriptFlags
    }

    struct Library: Sendable {
        var name: [UInt8]
        /// Includes the shebang line.
        var source: [UInt8]
        /// Sorted by name.
        var functions: [Function]
    }

    /// Sorted by name.
    private(set) var all: [Library] = []

    var isEmpty: Bool { all.isEmpty }
    var functionCount: Int { all.reduce(0) { $0 + $1.functions.count } }
    private var byteCount: Int { all.reduce(0) { $0 + $1.source.count } }

    func contains(_ name: [UInt8]) -> Bool { all.contains { $0.name == name } }

    /// Finds a function by its name, in any case.
    func find(_ name: [UInt8]) -> (library: Library, function: Function)? {
        let wanted = name.map(KeyCommands.lower)
        for library in all {
            for function in library.functions where function.name.map(KeyCommands.lower) == wanted {
                return (library, function)
            }
        }
        return nil
    }

    /// Adds a library. One with the same name is replaced.
    mutating func add(_ library: Library) throws(CommandError) {
        var others = self
        others.remove(library.name)
        if let known = library.functions.first(where: { others.find($0.name) != nil }) {
            throw .message("ERR Function \(String(decoding: known.name, as: UTF8.self)) already exists")
        }
        guard others.byteCount + library.source.count <= FunctionLibraries.bytesMax else {
            throw .message("ERR the libraries may have \(FunctionLibraries.bytesMax) bytes: delete some first")
        }
        let place = others.all.firstIndex { library.name.lexicographicallyPrecedes($0.name) } ?? others.all.count
        others.all.insert(library, at: place)
        self = others
    }

    /// Returns false if there is no such library.
    @discardableResult
    mutating func remove(_ name: [UInt8]) -> Bool {
        guard let place = all.firstIndex(where: { $0.name == name }) else { return false }
        all.remove(at: place)
        return true
    }

    // MARK: Snapshot

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(all.count))
        for library in all {
            writer.writeBytes(library.name)
            writer.writeBytes(library.source)
            writer.writeVarint(UInt64(library.functions.count))
            for function in library.functions {
                writer.writeBytes(function.name)
                writer.write(function.flags.rawValue)
                writer.write(UInt8(function.description == nil ? 0 : 1))
                if let description = function.description { writer.writeBytes(description) }
            }
        }
    }

    init() {}

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "libraries")) {
            let name = try reader.readBytes(limit: FunctionLibraries.bytesMax, "library")
            let source = try reader.readBytes(limit: FunctionLibraries.bytesMax, "library")
            var functions: [Function] = []
            for _ in 0..<(try reader.readCount(limit: reader.remaining, "functions")) {
                let name = try reader.readBytes(limit: FunctionLibraries.bytesMax, "function")
                let flags = ScriptFlags(rawValue: try reader.readByte()).intersection(.all)
                let isDescribed = try reader.readByte() != 0
                let description = isDescribed ? try reader.readBytes(limit: .max, "description") : nil
                functions.append(Function(name: name, description: description, flags: flags))
            }
            all.append(Library(name: name, source: source, functions: functions))
        }
    }
}

extension FunctionLibraries {
    /// The first line of a library, as in `#!lua name=queue`.
    struct Header {
        let name: [UInt8]
        let length: Int

        init(_ source: [UInt8]) throws(CommandError) {
            guard source.starts(with: "#!".utf8) else { throw .message("ERR Missing library metadata") }
            guard let end = source.firstIndex(of: 10) else { throw .message("ERR Invalid library metadata") }
            length = end
            // Redis accepts quotes around the name.
            let line = String(decoding: source[..<end], as: UTF8.self).filter { $0 != "\"" }
            let words = line.split(whereSeparator: \.isWhitespace)
            let engine = words[0].dropFirst(2)
            var name: Substring?
            for word in words.dropFirst() {
                guard word.lowercased().hasPrefix("name=") else {
                    throw .message("ERR Invalid metadata value given: \(word)")
                }
                guard name == nil else {
                    throw .message("ERR Invalid metadata value, name argument was given multiple times")
                }
                name = word.dropFirst(5)
            }
            guard let name else { throw .message("ERR Library name was not given") }
            self.name = Array(name.utf8)
            guard FunctionLibraries.isName(self.name) else {
                throw .message("ERR \(FunctionLibraries.nameRule)")
            }
            guard engine.lowercased() == "lua" else { throw .message("ERR Engine '\(engine)' not found") }
        }
    }

    static let nameRule =
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

    /// Whether this is a valid name for a library or a function.
    static func isName(_ name: [UInt8]) -> Bool {
        !name.isEmpty
            && name.allSatisfy { byte in
                switch KeyCommands.lower(byte) {
                case 48...57, 95, 97...122: true
                default: false
                }
            }
    }
}
