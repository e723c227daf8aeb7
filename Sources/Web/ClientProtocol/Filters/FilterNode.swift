import JSON

/// A filter as it is sent: `FilterNode` of `client.proto`. Nodes beyond `TagFilter.maxDepth` are left empty.
struct FilterNode {
    var operation: ArraySlice<UInt8> = []
    var key: ArraySlice<UInt8> = []
    var comparison: ArraySlice<UInt8> = []
    var value: ArraySlice<UInt8> = []
    var values: [ArraySlice<UInt8>] = []
    var children: [FilterNode] = []

    fileprivate static func read(json text: ArraySlice<UInt8>) -> Result<FilterNode, ClientError> {
        text.withUnsafeBytes { raw -> Result<FilterNode, ClientError> in
            var reader = FieldReader(raw, frame: text, from: 0, depthLimit: .max)
            do throws(JSONError) {
                let node = try FilterNode.read(&reader, depth: 1)
                try reader.scanner.expectEnd()
                guard reader.isBad else { return .success(node) }
            } catch {
                return .failure(TagFilter.refusal(error.text(in: raw)))
            }
            let form = "a node is an object with the strings op, key, cmp and val, and the arrays vals and nodes"
            return .failure(TagFilter.refusal(form))
        }
    }

    private static func read(_ reader: inout FieldReader, depth: Int) throws(JSONError) -> FilterNode {
        var node = FilterNode()
        guard depth <= TagFilter.maxDepth else {
            try reader.skip()
            return node
        }
        try reader.object { (reader, name) throws(JSONError) in
            if try reader.skipNull() { return }
            switch name {
            case "op": node.operation = try reader.text()
            case "key": node.key = try reader.text()
            case "cmp": node.comparison = try reader.text()
            case "val": node.value = try reader.text()
            case "vals":
                try reader.list(limit: .max) { (reader) throws(JSONError) in node.values.append(try reader.text()) }
            case "nodes":
                try reader.list(limit: .max) { (reader) throws(JSONError) in
                    node.children.append(try FilterNode.read(&reader, depth: depth + 1))
                }
            default: try reader.skip()
            }
        }
        return node
    }

    fileprivate static func read(protobuf message: ArraySlice<UInt8>, depth: Int) throws(ClientFrameError) -> FilterNode
    {
        var node = FilterNode()
        guard depth <= TagFilter.maxDepth else { return node }
        var reader = ProtobufReader(message)
        while let field = try reader.next() {
            guard field.number <= 6 else { continue }
            guard let bytes = field.bytes else { throw ClientFrameError.protobuf(at: reader.position) }
            switch field.number {
            case 1: node.operation = bytes
            case 2: node.key = bytes
            case 3: node.comparison = bytes
            case 4: node.value = bytes
            case 5: node.values.append(bytes)
            default: node.children.append(try read(protobuf: bytes, depth: depth + 1))
            }
        }
        return node
    }
}

extension TagFilter {
    /// The filter of a request, or the error with which the request must be answered.
    package typealias Requested = Result<TagFilter, ClientError>

    package static func read(_ bytes: ArraySlice<UInt8>, as format: ClientFormat) -> Requested {
        guard bytes.count <= maxBytes else { return .failure(refusal("too long: the limit is \(maxBytes) bytes")) }
        let tree: Result<FilterNode, ClientError>
        if format == .json {
            tree = FilterNode.read(json: bytes)
        } else if let node = try? FilterNode.read(protobuf: bytes, depth: 1) {
            tree = .success(node)
        } else {
            tree = .failure(refusal("malformed Protobuf"))
        }
        do throws(ClientError) { return .success(try TagFilter(try tree.get())) } catch { return .failure(error) }
    }
}

extension FieldReader {
    /// Reads a filter. Returns nil for an empty value, which some libraries send if they have none.
    mutating func filter() throws(JSONError) -> TagFilter.Requested? {
        var ahead = self
        let value = try scanner.value()
        if try ahead.isUnused() { return nil }
        return TagFilter.read(slice(value.range), as: .json)
    }
}
