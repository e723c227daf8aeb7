import Glibc
import Testing

/// A thread with 512 KiB of stack, which is the least that scripts must work with.
enum SmallThread {
    /// Returns when `body` has ended.
    static func run(_ body: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer?) {
        let attributes = UnsafeMutablePointer<pthread_attr_t>.allocate(capacity: 1)
        defer { attributes.deallocate() }
        #expect(pthread_attr_init(attributes) == 0)
        defer { pthread_attr_destroy(attributes) }
        #expect(pthread_attr_setstacksize(attributes, 512 << 10) == 0)
        var thread = pthread_t()
        let result = pthread_create(&thread, attributes, body, nil)
        #expect(result == 0)
        if result == 0 { pthread_join(thread, nil) }
    }
}
