// The C that Swift cannot say: hardware CRC32C, variadic or Linux-only system calls, thread affinity.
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

// Reserves `length` bytes and has the file reach to their end: by fallocate(2), or by writing zeros behind its end
// where the file system or a sandbox has no such thing. 0 or an errno value.
int vencejo_preallocate(int descriptor, off_t offset, off_t length);

// fdatasync(2): 0 or an errno value.
int vencejo_fdatasync(int descriptor);

// Begins to write a file's dirty pages and does not wait (sync_file_range(2), SYNC_FILE_RANGE_WRITE). A hint.
void vencejo_start_writing(int descriptor);

// Bytes that an unprivileged process may still write on the file system of `path`; UINT64_MAX when it cannot be told.
uint64_t vencejo_free_bytes(const char *path);

// Lets other threads run before the calling one, for the rest of its life.
void vencejo_give_way(void);

// Pins the calling thread to one processor. 0 or an errno value.
int vencejo_pin_to_cpu(int cpu);

// Names the calling thread, in 15 bytes at most, for ps, perf and debuggers.
void vencejo_name_thread(const char *name);

// Raises RLIMIT_NOFILE's soft limit to the hard limit; writes both limits after the change. 0 or an errno value.
int vencejo_raise_descriptor_limit(uint64_t *soft, uint64_t *hard);

// Lets the kernel have the memory that only the start of the process needed: freed heap pages, and the program's code.
// Code that is still used comes back from the page cache, 64 KiB at a time.
void vencejo_release_start(void);

// The soft limit of `ulimit -v` in bytes, or 0 if there is none.
uint64_t vencejo_address_limit(void);

// Lets the kernel have freed heap pages, if there are `least` more free bytes in the heap than after the last call that
// did so. Allocations wait for milliseconds meanwhile, more in a larger heap.
void vencejo_release_heap(size_t least);

// Begins to load the cache line with this address.
static inline void vencejo_prefetch(const void *address) { __builtin_prefetch(address); }

// Bounds the number of malloc arenas (mallopt(3)), all of which `vencejo_release_heap` visits.
void vencejo_bound_heap(int arenas);

// Ends the Swift runtime's checks of exclusive access, which packages that we depend on are compiled with
// (stdlib/public/runtime/Exclusivity.cpp).
void vencejo_end_exclusivity_checks(void);

// The started process gets no descriptor from `lowest` on (posix_spawn_file_actions_addclosefrom_np(3)). 0 or an errno
// value.
int vencejo_spawn_close_from(posix_spawn_file_actions_t *actions, int lowest);

// epoll(7), which the Glibc module does not show.
#define VENCEJO_EPOLL_READ 0x001u
#define VENCEJO_EPOLL_WRITE 0x004u
#define VENCEJO_EPOLL_ERROR 0x008u
#define VENCEJO_EPOLL_HANGUP 0x010u
// The peer has sent its last byte.
#define VENCEJO_EPOLL_READ_END 0x2000u
#define VENCEJO_EPOLL_EDGE 0x80000000u

// A descriptor that is ready: for what, and the number that it was registered with.
struct vencejo_ready {
    uint32_t events;
    uint32_t slot;
};

// A new epoll instance, close-on-exec; -1 and errno.
int vencejo_epoll_create(void);

// Registers a descriptor, or changes what is asked of it. 0 or an errno value.
int vencejo_epoll_add(int epoll, int descriptor, uint32_t events, uint32_t slot);
int vencejo_epoll_change(int epoll, int descriptor, uint32_t events, uint32_t slot);
void vencejo_epoll_remove(int epoll, int descriptor);

// Waits at most `nanoseconds` (negative: for ever) and writes up to `capacity` (at most 256) rows; returns how many.
int vencejo_epoll_wait(int epoll, struct vencejo_ready *ready, int capacity, int64_t nanoseconds);

// A descriptor that is readable after each `vencejo_ring` (eventfd(2)); -1 and errno.
int vencejo_bell_create(void);
void vencejo_ring(int bell);

// recv(2) and send(2) that never wait and raise no signal: a number of bytes, or an errno value below zero. The C
// library's own also look whether the thread was cancelled, before and after, which costs as much as a tenth of the
// call.
ssize_t vencejo_receive(int descriptor, void *bytes, size_t length);
ssize_t vencejo_send(int descriptor, const void *bytes, size_t length);

// One of many such calls; `result` as there.
struct vencejo_transfer {
    int32_t descriptor;
    int32_t result;
    void *bytes;
    size_t length;
};

// An io_uring(7), to do up to `capacity` (a power of two) of them by one system call, always from the calling thread.
// NULL where the kernel is older than Linux 6.0 or forbids it.
struct vencejo_uring;
struct vencejo_uring *vencejo_uring_create(uint32_t capacity);
void vencejo_uring_destroy(struct vencejo_uring *uring);
void vencejo_uring_receive(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count);
void vencejo_uring_send(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count);

// accept4(2): a connection that does not block, close-on-exec; -1 and errno.
int vencejo_accept(int listening);
