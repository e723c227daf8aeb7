import Glibc

/// Delays every sync of the servers that are started from now on, to simulate the slower volumes of cloud providers.
/// This affects programs that sync for every message most.
enum SlowDisk {
    /// The source of a library that is preloaded into the servers.
    private static func source(microseconds: Int) -> String {
        """
        #define _GNU_SOURCE
        #include <dlfcn.h>
        #include <time.h>
        static int slowly(const char *name, int file) {
            int (*sync)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
            struct timespec pause = { \(microseconds / 1_000_000), \(microseconds % 1_000_000) * 1000L };
            int result = sync(file);
            nanosleep(&pause, 0);
            return result;
        }
        int fdatasync(int file) { return slowly("fdatasync", file); }
        int fsync(int file) { return slowly("fsync", file); }
        """
    }

    static func begin(milliseconds: Double, _ workspace: Workspace) throws {
        guard let compiler = findExecutable("cc") ?? findExecutable("clang") else {
            throw BenchError("--sync-delay needs a C compiler: cc or clang")
        }
        let file = try workspace.write(source(microseconds: Int(milliseconds * 1000)), to: "slow-disk.c")
        let library = "\(workspace.path)/slow-disk.so"
        let build = try ServerProcess(
            name: compiler,
            arguments: [compiler, "-O2", "-shared", "-fPIC", "-o", library, file, "-ldl"],
            logPath: "\(workspace.path)/slow-disk.log"
        )
        Clock.wait(every: 5) { !build.isRunning }
        guard access(library, R_OK) == 0 else { throw BenchError("\(compiler) failed:\n\(build.logTail())") }
        setenv("LD_PRELOAD", library, 1)
    }
}
