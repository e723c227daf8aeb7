// What Swift cannot do directly: hardware CRC32C, variadic or Linux-only system calls.
#pragma once
#include <spawn.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

// CRC32C (Castagnoli, RFC 3720 B.4) of `length` bytes, continuing from `crc` (start with 0).
uint32_t vencejo_crc32c(uint32_t crc, const void *bytes, size_t length);

// CRC16-XMODEM, the checksum of Redis Cluster's key slots (start with 0).
uint16_t vencejo_crc16(const void *bytes, size_t length);

// open(2); the Swift importer does not take the variadic form.
int vencejo_open(const char *path, int flags, int mode);

// Allocates `length` bytes and extends the file to cover them. Uses fallocate(2), or appends zeros if the file system
// or a sandbox does not support it. Returns 0 or an errno value.
int vencejo_preallocate(int descriptor, off_t offset, off_t length);

// fdatasync(2): 0 or an errno value.
int vencejo_fdatasync(int descriptor);

// Starts writing back a file's dirty pages without waiting (sync_file_range(2), SYNC_FILE_RANGE_WRITE). A hint.
void vencejo_start_writing(int descriptor);

// Bytes that an unprivileged process may still write on the file system of `path`; UINT64_MAX if unknown.
uint64_t vencejo_free_bytes(const char *path);

// Permanently lowers the calling thread's scheduling priority.
void vencejo_give_way(void);

// Names the calling thread, in 15 bytes at most, for ps, perf and debuggers.
void vencejo_name_thread(const char *name);

// Raises RLIMIT_NOFILE's soft limit to the hard limit; writes both limits after the change. 0 or an errno value.
int vencejo_raise_descriptor_limit(uint64_t *soft, uint64_t *hard);

// Returns memory that only startup needed to the kernel: freed heap pages, and the program's code. Code that is still
// used comes back from the page cache, 64 KiB at a time.
void vencejo_release_start(_Bool trims_heap);

// The soft limit of `ulimit -v` in bytes, or 0 if there is none.
uint64_t vencejo_address_limit(void);

// Returns freed heap pages to the kernel if the heap's free space has grown by `least` bytes since it last did so. This
// blocks allocations while it visits every free block, so it only suits small heaps.
void vencejo_release_heap(size_t least);

// The same without measuring the free space. It only visits free blocks of a page or more.
void vencejo_trim_heap(void);

// Prefetches the cache line that contains this address.
static inline void vencejo_prefetch(const void *address) { __builtin_prefetch(address); }

// The bytes of the heap that are allocated, and those that malloc(3) keeps for later. Both are 0 before glibc 2.33.
void vencejo_measure_heap(uint64_t *used, uint64_t *unused);

// Bounds the number of malloc arenas (mallopt(3)), all of which `vencejo_release_heap` visits.
void vencejo_bound_heap(int arenas);

// Disables the Swift runtime's exclusivity checks, which packages that we depend on are compiled with
// (stdlib/public/runtime/Exclusivity.cpp).
void vencejo_end_exclusivity_checks(void);

// Closes all descriptors from `lowest` up in the child process (posix_spawn_file_actions_addclosefrom_np(3)). 0 or an
// errno value.
int vencejo_spawn_close_from(posix_spawn_file_actions_t *actions, int lowest);

// epoll(7), which the Glibc module does not expose.
#define VENCEJO_EPOLL_READ 0x001u
#define VENCEJO_EPOLL_WRITE 0x004u
#define VENCEJO_EPOLL_ERROR 0x008u
#define VENCEJO_EPOLL_HANGUP 0x010u
// The peer has sent its last byte.
#define VENCEJO_EPOLL_READ_END 0x2000u
#define VENCEJO_EPOLL_EDGE 0x80000000u

// A ready descriptor: its events, and the slot that it was registered with.
struct vencejo_ready {
    uint32_t events;
    uint32_t slot;
};

// Creates a close-on-exec epoll instance. On failure, returns -1 and sets errno.
int vencejo_epoll_create(void);

// Registers a descriptor, or changes its event mask. 0 or an errno value.
int vencejo_epoll_add(int epoll, int descriptor, uint32_t events, uint32_t slot);
int vencejo_epoll_change(int epoll, int descriptor, uint32_t events, uint32_t slot);
void vencejo_epoll_remove(int epoll, int descriptor);

// Waits at most `nanoseconds` (negative: for ever) and writes up to `capacity` (at most 256) events; returns how many.
int vencejo_epoll_wait(int epoll, struct vencejo_ready *ready, int capacity, int64_t nanoseconds);

// Creates an eventfd(2) that becomes readable after each `vencejo_ring`. On failure, returns -1 and sets errno.
int vencejo_bell_create(void);
void vencejo_ring(int bell);

// Non-blocking recv(2) and send(2) that raise no signal. They return a byte count or a negated errno value. The C
// library's versions check for thread cancellation before and after, which costs up to a tenth of the call.
ssize_t vencejo_receive(int descriptor, void *bytes, size_t length);
ssize_t vencejo_send(int descriptor, const void *bytes, size_t length);

// One receive or send in a batch. `result` is a byte count or a negated errno value.
struct vencejo_transfer {
    int32_t descriptor;
    int32_t result;
    void *bytes;
    size_t length;
};

// An io_uring(7) that performs up to `capacity` (a power of two) transfers in one system call, always from the calling
// thread. NULL where the kernel is older than Linux 6.0 or forbids it.
struct vencejo_uring;
struct vencejo_uring *vencejo_uring_create(uint32_t capacity);
void vencejo_uring_destroy(struct vencejo_uring *uring);
void vencejo_uring_receive(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count);
void vencejo_uring_send(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count);

// Accepts a non-blocking, close-on-exec connection with accept4(2). On failure, returns -1 and sets errno.
int vencejo_accept(int listening);

// Gets the inode of `path` and its creation time in nanoseconds (0 if the file system does not record it). A cloned
// file is always created later than its original, whatever timestamps the copying tool sets. `modified` is in seconds,
// and describes the same file even if the path is replaced concurrently. Returns 0 or an errno value.
int vencejo_file_birth(const char *path, uint64_t *inode, uint64_t *birth, int64_t *modified);
