import TOML

/// Reads arrays of tables, such as `[[namespace]]`, from the file and the environment.
///
/// `VENCEJO_NAMESPACE_0_CLASS` sets a key of the file's first namespace. Indexes past the file's tables add new ones.
struct TableArrays {
    typealias Node = ClusterConfiguration.Node

    static let names = [
        "node", "namespace", "role", "webhook", "mirror", "key_category", "pusher_app", "api_key", "postgres_outbox",
        "feed", "hook",
    ]
    /// Nodes accept 4,096 namespaces from each other, including those that they add themselves.
    private static let maxTables = 4000

    /// The top level of the file.
    let file: [TOMLMember]

    /// - Parameter prepare: Changes the file's tables before the indexed variables apply.
    /// - Parameter template: What a table that the environment adds starts with.
    func read<Element>(
        _ name: String,
        _ initial: Element,
        _ settings: [Setting<Element>],
        _ variables: inout SettingVariables,
        _ problems: inout ProblemList,
        template: TOMLNode = .table([]),
        prepare: ([TOMLNode]) -> [TOMLNode] = { $0 }
    ) -> [Element] {
        let array = file.first { $0.key == name }?.value ?? .array([])
        guard case .array(let written) = array else {
            // A misplaced `api_key = "..."` is a secret, and so is a database's address.
            let isSecret = name == "api_key" || name == "postgres_outbox"
            problems.add(name, value: isSecret ? nil : array, "must be an array of tables, [[\(name)]]")
            return []
        }
        var tables = prepare(written)
        while variables.mention("\(name).\(tables.count)") { tables.append(template) }
        let most = name == "namespace" || name == "pusher_app" ? TableArrays.maxTables : 1024
        guard tables.count <= most else {
            problems.add(name, "at most \(most) of them, there are \(tables.count)")
            return []
        }
        return tables.enumerated().map { index, table in
            var (scratch, element) = (initial, initial)
            let overrides = variables.read("\(name).\(index)", settings, into: &scratch, &problems)
            if !overrides.isEmpty { variables.targets["\(name).\(index)"] = table.identity }
            SectionBinding.read(
                table.merging(overrides),
                path: "\(name)[\(index)]",
                settings,
                into: &element,
                &problems
            )
            return element
        }
    }

    /// A variable without an index, such as `VENCEJO_NODE_BIND`, applies to all nodes. If there are none, it defines
    /// one.
    func nodes(_ variables: inout SettingVariables, _ problems: inout ProblemList) -> [Node] {
        var scratch = Node()
        let impliesNode = variables.mention("node") && !variables.mention("node.0")
        let common = variables.read("node", Node.settings, into: &scratch, &problems)
        let directory = TOMLMember(key: "data_dir", value: .string("data"))
        let implied = TOMLNode.table([TOMLMember(key: "id", value: .string(variables.ownNode ?? "n1")), directory])
        let template = TOMLNode.table([directory]).merging(common)
        let nodes = read("node", Node(), Node.settings, &variables, &problems, template: template) { written in
            (written.isEmpty && impliesNode ? [implied] : written).map { $0.merging(common) }
        }
        for member in common where nodes.count > 1 && ["id", "host"].contains(member.key) {
            problems.add(
                variable: SettingVariables.name("node.\(member.key)"),
                "would apply to all \(nodes.count) nodes; set \(SettingVariables.name("node.<index>.\(member.key)")), "
                    + "and select this node with VENCEJO_NODE"
            )
        }
        return nodes
    }
}

extension TOMLNode {
    /// The value of the key that tells this table from the others of its array.
    fileprivate var identity: String {
        guard case .table(let members) = self else { return "" }
        let named = ["prefix", "name", "id", "table", "stream"].compactMap { key in members.first { $0.key == key } }
        return named.first?.value.rendered ?? (members.isEmpty ? "" : "unnamed")
    }

    /// This table with `overrides` in place of the members of the same name. Nested tables are merged likewise.
    fileprivate func merging(_ overrides: [TOMLMember]) -> TOMLNode {
        guard case .table(var members) = self else { return self }
        for new in overrides {
            guard let index = members.firstIndex(where: { $0.key == new.key }) else {
                members.append(new)
                continue
            }
            if case .table(let inner) = new.value {
                members[index] = TOMLMember(key: new.key, value: members[index].value.merging(inner))
            } else {
                members[index] = new
            }
        }
        return .table(members)
    }
}
