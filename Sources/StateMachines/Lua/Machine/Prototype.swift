/// The code of one function of a script. It never changes, so any number of threads may run it.
// Nothing in it changes after `init`.
final class Prototype: @unchecked Sendable {
    /// What the interpreter reads, without reference counting.
    struct Body {
        let code: UnsafePointer<Instruction>
        let codeCount: Int
        /// Points past the last constant: constant 0 is at -1, constant 1 at -2, as operands have it.
        let constants: UnsafeMutablePointer<LuaValue>
        let constantCount: Int
        let children: UnsafeMutablePointer<UnsafePointer<Body>>
        let upvalues: UnsafeMutablePointer<UpvalueSource>
        let upvalueCount: Int
        let parameterCount: Int
        let hasVarargs: Bool
        let registerCount: Int
        let owner: Unmanaged<Prototype>
    }

    /// Where a new closure gets an upvalue from.
    struct UpvalueSource {
        /// A register of the function that makes the closure, or else one of its upvalues.
        var isRegister: Bool
        var index: Int
        var name: [UInt8]
    }

    struct LocalVariable {
        var name: [UInt8]
        var register: Int
        /// The instructions that see it.
        var range: Range<Int>
    }

    let body: UnsafeMutablePointer<Body>
    let upvalueNames: [[UInt8]]
    let locals: [LocalVariable]
    let lines: [Int32]
    /// The chunk name for error messages, such as `user_script`.
    let chunk: String
    private let children: [Prototype]

    var childCount: Int { children.count }

    init(
        chunk: String,
        code: [Instruction],
        lines: [Int32],
        constants: [LuaValue],
        children: [Prototype],
        upvalues: [UpvalueSource],
        locals: [LocalVariable],
        parameterCount: Int,
        hasVarargs: Bool,
        registerCount: Int
    ) {
        self.chunk = chunk
        self.lines = lines
        self.children = children
        self.locals = locals
        upvalueNames = upvalues.map(\.name)
        body = .allocate(capacity: 1)
        let first = Prototype.copy(constants.reversed())
        body.initialize(
            to: Body(
                code: UnsafePointer(Prototype.copy(code)),
                codeCount: code.count,
                constants: first + constants.count,
                constantCount: constants.count,
                children: Prototype.copy(children.map { UnsafePointer($0.body) }),
                upvalues: Prototype.copy(upvalues),
                upvalueCount: upvalues.count,
                parameterCount: parameterCount,
                hasVarargs: hasVarargs,
                registerCount: registerCount,
                owner: .passUnretained(self)
            )
        )
    }

    deinit {
        body.pointee.code.deallocate()
        (body.pointee.constants - body.pointee.constantCount).deallocate()
        body.pointee.children.deallocate()
        body.pointee.upvalues.deinitialize(count: body.pointee.upvalueCount)
        body.pointee.upvalues.deallocate()
        body.deallocate()
    }

    private static func copy<Element>(_ elements: [Element]) -> UnsafeMutablePointer<Element> {
        let copy = UnsafeMutablePointer<Element>.allocate(capacity: elements.count)
        for (index, element) in elements.enumerated() { (copy + index).initialize(to: element) }
        return copy
    }
}
