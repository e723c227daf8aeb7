import Glibc

/// Blocks newer system calls with seccomp(2), as older container sandboxes do.
package enum Sandbox {
    private struct Instruction {
        var code: UInt16
        var ifTrue: UInt8 = 0
        var ifFalse: UInt8 = 0
        var operand: UInt32
    }

    private struct Program {
        var count: UInt16
        var instructions: UnsafeMutablePointer<Instruction>?
    }

    // `@unchecked`: the waiting thread reads the outcome only after the other thread has exited.
    private final class Job<T>: @unchecked Sendable {
        let body: () throws -> T
        var outcome: Result<T, any Error>?
        init(_ body: @escaping () throws -> T) { self.body = body }
    }

    /// epoll_pwait2(2), io_uring_setup(2), fallocate(2), sync_file_range(2).
    #if arch(x86_64)
        private static let refused: [UInt32] = [441, 425, 285, 277]
    #else
        private static let refused: [UInt32] = [441, 425, 47, 84]
    #endif

    /// Runs `body` on a thread of its own, where those calls fail with EPERM, as they do on all threads that it starts.
    /// Nil when this process may not be restricted.
    package static func run<T: Sendable>(_ body: @escaping @Sendable () throws -> T) throws -> T? {
        let job = Job(body)
        var thread = pthread_t()
        let work = Unmanaged.passRetained(Work { if Sandbox.restrict() { job.outcome = Result { try job.body() } } })
        let outcome = pthread_create(
            &thread,
            nil,
            { pointer in
                Unmanaged<Work>.fromOpaque(pointer!).takeRetainedValue().run()
                return nil
            },
            work.toOpaque()
        )
        precondition(outcome == 0)
        pthread_join(thread, nil)
        return try job.outcome?.get()
    }

    private final class Work {
        let run: () -> Void
        init(_ run: @escaping () -> Void) { self.run = run }
    }

    private static func restrict() -> Bool {
        // Variadic in C, which Swift cannot call.
        typealias Control = @convention(c) (Int32, UInt, UInt, UInt, UInt) -> Int32
        let control = unsafeBitCast(dlsym(nil, "prctl")!, to: Control.self)
        let (noNewPrivileges, setFilter, filterMode) = (Int32(38), Int32(22), UInt(2))
        // Load the call's number; compare it with each; refuse or allow.
        var program = [Instruction(code: 0x20, operand: 0)]
        for number in refused {
            program.append(Instruction(code: 0x15, ifFalse: 1, operand: number))
            program.append(Instruction(code: 0x06, operand: 0x0005_0000 | UInt32(EPERM)))
        }
        program.append(Instruction(code: 0x06, operand: 0x7fff_0000))
        guard control(noNewPrivileges, 1, 0, 0, 0) == 0 else { return false }
        return program.withUnsafeMutableBufferPointer { instructions in
            let filter = Program(count: UInt16(instructions.count), instructions: instructions.baseAddress)
            return withUnsafePointer(to: filter) { control(setFilter, filterMode, UInt(bitPattern: $0), 0, 0) == 0 }
        }
    }
}
