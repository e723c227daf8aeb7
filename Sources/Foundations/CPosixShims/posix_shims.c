#define _GNU_SOURCE
#include "posix_shims.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/io_uring.h>
#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

static uint32_t crc_table[8][256];

__attribute__((constructor)) static void crc_table_init(void) {
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t crc = i;
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (0x82f63b78u & (0u - (crc & 1)));
        crc_table[0][i] = crc;
    }
    for (uint32_t i = 0; i < 256; i++)
        for (int slice = 1; slice < 8; slice++)
            crc_table[slice][i] = (crc_table[slice - 1][i] >> 8) ^ crc_table[0][crc_table[slice - 1][i] & 0xff];
}

static uint32_t crc32c_portable(uint32_t crc, const uint8_t *p, size_t n) {
    while (n >= 8) {
        uint64_t word;
        memcpy(&word, p, 8);
        word ^= crc;
        crc = crc_table[7][word & 0xff] ^ crc_table[6][(word >> 8) & 0xff] ^ crc_table[5][(word >> 16) & 0xff] ^
              crc_table[4][(word >> 24) & 0xff] ^ crc_table[3][(word >> 32) & 0xff] ^
              crc_table[2][(word >> 40) & 0xff] ^ crc_table[1][(word >> 48) & 0xff] ^ crc_table[0][word >> 56];
        p += 8;
        n -= 8;
    }
    while (n--) crc = (crc >> 8) ^ crc_table[0][(crc ^ *p++) & 0xff];
    return crc;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const uint8_t *p, size_t n) {
    uint64_t wide = crc;
    while (n >= 8) {
        uint64_t word;
        memcpy(&word, p, 8);
        wide = __builtin_ia32_crc32di(wide, word);
        p += 8;
        n -= 8;
    }
    crc = (uint32_t)wide;
    while (n--) crc = __builtin_ia32_crc32qi(crc, *p++);
    return crc;
}
#endif

uint32_t vencejo_crc32c(uint32_t crc, const void *bytes, size_t length) {
    crc = ~crc;
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) return ~crc32c_sse42(crc, bytes, length);
#endif
    return ~crc32c_portable(crc, bytes, length);
}

static uint16_t crc16_table[256];

__attribute__((constructor)) static void crc16_table_init(void) {
    for (uint32_t i = 0; i < 256; i++) {
        uint16_t crc = (uint16_t)(i << 8);
        for (int bit = 0; bit < 8; bit++) crc = (uint16_t)((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0));
        crc16_table[i] = crc;
    }
}

uint16_t vencejo_crc16(const void *bytes, size_t length) {
    const uint8_t *p = bytes;
    uint16_t crc = 0;
    while (length--) crc = (uint16_t)((crc << 8) ^ crc16_table[(crc >> 8) ^ *p++]);
    return crc;
}

int vencejo_open(const char *path, int flags, int mode) { return open(path, flags | O_CLOEXEC, mode); }

// Writes zeros from the file's end up to `end`.
static int extend_with_zeros(int descriptor, off_t end) {
    static char zeros[65536];
    struct stat file;
    if (fstat(descriptor, &file) != 0) return errno;
    for (off_t at = file.st_size; at < end;) {
        size_t count = end - at < (off_t)sizeof zeros ? (size_t)(end - at) : sizeof zeros;
        ssize_t written = pwrite(descriptor, zeros, count, at);
        if (written < 0 && errno != EINTR) return errno;
        if (written == 0) return ENOSPC;
        if (written > 0) at += written;
    }
    return 0;
}

int vencejo_preallocate(int descriptor, off_t offset, off_t length) {
    while (fallocate(descriptor, 0, offset, length) != 0) {
        switch (errno) {
        case EINTR: continue;
        case ENOSPC: case EDQUOT: case EFBIG: case EIO: return errno;
        // The file system does not support fallocate, or a sandbox forbids it.
        default: return extend_with_zeros(descriptor, offset + length);
        }
    }
    return 0;
}

int vencejo_fdatasync(int descriptor) { return fdatasync(descriptor) == 0 ? 0 : errno; }

void vencejo_start_writing(int descriptor) { (void)sync_file_range(descriptor, 0, 0, SYNC_FILE_RANGE_WRITE); }

void vencejo_give_way(void) { (void)setpriority(PRIO_PROCESS, 0, 10); }

uint64_t vencejo_free_bytes(const char *path) {
    struct statvfs space;
    if (statvfs(path, &space) != 0) return UINT64_MAX;
    return (uint64_t)space.f_bavail * space.f_frsize;
}

void vencejo_name_thread(const char *name) { (void)pthread_setname_np(pthread_self(), name); }

int vencejo_raise_descriptor_limit(uint64_t *soft, uint64_t *hard) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return errno;
    int outcome = 0;
    if (limit.rlim_cur < limit.rlim_max) {
        struct rlimit raised = {.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
        if (setrlimit(RLIMIT_NOFILE, &raised) == 0)
            limit = raised;
        else
            outcome = errno;
    }
    *soft = limit.rlim_cur;
    *hard = limit.rlim_max;
    return outcome;
}

// The linker's names for the first byte of the program and the first one after its code.
extern const char __executable_start, etext;

void vencejo_release_start(_Bool trims_heap) {
    if (trims_heap) malloc_trim(0);
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    uintptr_t start = (uintptr_t)&__executable_start & ~(page - 1);
    uintptr_t end = (uintptr_t)&etext & ~(page - 1);
    madvise((void *)start, end - start, MADV_DONTNEED);
}

uint64_t vencejo_address_limit(void) {
    struct rlimit limit;
    if (getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return 0;
    return limit.rlim_cur;
}

static int arena_count = 0;

// Frees a large block in this thread's arena, and in those of `left` more threads. They all exist at the same time, so
// glibc gives them different arenas.
static void *visit_arenas(void *left) {
    void *volatile piece = malloc(128 << 10);
    pthread_t next;
    // Stacks of the usual size could take the last addresses under `ulimit -v`.
    pthread_attr_t small;
    pthread_attr_init(&small);
    pthread_attr_setstacksize(&small, 256 << 10);
    if (left != NULL && pthread_create(&next, &small, visit_arenas, (void *)((uintptr_t)left - 1)) == 0) {
        pthread_join(next, NULL);
    }
    pthread_attr_destroy(&small);
    free(piece);
    return NULL;
}

// malloc_trim leaves the end of all arenas but the first alone. A thread that has written a snapshot leaves tens of
// megabytes there, which are only released when something large is freed in its arena.
//
// glibc raises its two thresholds with the sizes that a program frees, but no longer once one has been set. So they are
// left alone until much is unused, and then get the highest values that glibc would give them.
static void trim_heap(size_t unused) {
    if (arena_count > 0 && unused >= 8 << 20) {
        mallopt(M_MMAP_THRESHOLD, 32 << 20);
        mallopt(M_TRIM_THRESHOLD, 0);
        mallopt(M_TOP_PAD, 0);
        visit_arenas((void *)(uintptr_t)(2 * arena_count));
        mallopt(M_TOP_PAD, 128 << 10);
        mallopt(M_TRIM_THRESHOLD, 64 << 20);
    }
    malloc_trim(0);
}

void vencejo_trim_heap(void) { trim_heap(SIZE_MAX); }

void vencejo_release_heap(size_t least) {
#if __GLIBC_PREREQ(2, 33)
    static size_t left = 0;
    size_t unused = mallinfo2().fordblks;
    if (unused < left) left = unused;
    if (unused < left + least) return;
    trim_heap(unused);
    left = mallinfo2().fordblks;
#else
    trim_heap(least);
#endif
}

void vencejo_measure_heap(uint64_t *used, uint64_t *unused) {
#if __GLIBC_PREREQ(2, 33)
    struct mallinfo2 heap = mallinfo2();
    *used = heap.uordblks + heap.hblkhd;
    *unused = heap.fordblks;
#else
    *used = *unused = 0;
#endif
}

// Further arenas take addresses in steps of 64 MiB, and what is freed in one is of no use to the threads of another. So
// there is only one under `ulimit -v`, which must be set before the second thread allocates.
__attribute__((constructor)) static void share_arena(void) {
    if (vencejo_address_limit() != 0) mallopt(M_ARENA_MAX, 1);
}

void vencejo_bound_heap(int arenas) {
    if (vencejo_address_limit() != 0) arenas = 1;
    arena_count = arenas;
    mallopt(M_ARENA_MAX, arenas);
}

extern _Bool _swift_disableExclusivityChecking;

void vencejo_end_exclusivity_checks(void) { _swift_disableExclusivityChecking = 1; }

int vencejo_spawn_close_from(posix_spawn_file_actions_t *actions, int lowest) {
    return posix_spawn_file_actions_addclosefrom_np(actions, lowest);
}

int vencejo_epoll_create(void) { return epoll_create1(EPOLL_CLOEXEC); }

static int epoll_set(int epoll, int operation, int descriptor, uint32_t events, uint32_t slot) {
    struct epoll_event event = {.events = events, .data.u32 = slot};
    return epoll_ctl(epoll, operation, descriptor, &event) == 0 ? 0 : errno;
}

int vencejo_epoll_add(int epoll, int descriptor, uint32_t events, uint32_t slot) {
    return epoll_set(epoll, EPOLL_CTL_ADD, descriptor, events, slot);
}

int vencejo_epoll_change(int epoll, int descriptor, uint32_t events, uint32_t slot) {
    return epoll_set(epoll, EPOLL_CTL_MOD, descriptor, events, slot);
}

void vencejo_epoll_remove(int epoll, int descriptor) { (void)epoll_set(epoll, EPOLL_CTL_DEL, descriptor, 0, 0); }

int vencejo_epoll_wait(int epoll, struct vencejo_ready *ready, int capacity, int64_t nanoseconds) {
    // Kernels before Linux 5.11 lack epoll_pwait2, and sandboxes that predate it (older Docker, podman and snap) return
    // EPERM. Timeouts then have millisecond resolution.
    static _Thread_local int has_fine_waits = 1;
    struct epoll_event events[256];
    if (capacity > 256) capacity = 256;
    int count = 0, must_wait = 1;
    if (nanoseconds > 0 && has_fine_waits) {
        struct timespec limit = {.tv_sec = nanoseconds / 1000000000, .tv_nsec = nanoseconds % 1000000000};
        count = epoll_pwait2(epoll, events, capacity, &limit, NULL);
        has_fine_waits = count >= 0 || errno == EINTR;
        must_wait = !has_fine_waits;
    }
    if (must_wait) {
        int64_t milliseconds = nanoseconds < 0 ? -1 : nanoseconds / 1000000 + (nanoseconds % 1000000 != 0);
        count = epoll_wait(epoll, events, capacity, milliseconds > INT_MAX ? INT_MAX : (int)milliseconds);
    }
    for (int i = 0; i < count; i++) ready[i] = (struct vencejo_ready){events[i].events, events[i].data.u32};
    return count < 0 ? 0 : count;
}

int vencejo_bell_create(void) { return eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK); }

void vencejo_ring(int bell) { (void)eventfd_write(bell, 1); }

int vencejo_accept(int listening) { return accept4(listening, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC); }

ssize_t vencejo_receive(int descriptor, void *bytes, size_t length) {
    ssize_t count = syscall(SYS_recvfrom, descriptor, bytes, length, MSG_DONTWAIT, NULL, NULL);
    return count < 0 ? -errno : count;
}

ssize_t vencejo_send(int descriptor, const void *bytes, size_t length) {
    ssize_t count = syscall(SYS_sendto, descriptor, bytes, length, MSG_DONTWAIT | MSG_NOSIGNAL, NULL, 0);
    return count < 0 ? -errno : count;
}

// Missing from the headers of distributions with an older kernel.
#ifndef IORING_SETUP_SUBMIT_ALL
#define IORING_SETUP_SUBMIT_ALL (1U << 7)
#endif
#ifndef IORING_SETUP_COOP_TASKRUN
#define IORING_SETUP_COOP_TASKRUN (1U << 8)
#endif
#ifndef IORING_SETUP_SINGLE_ISSUER
#define IORING_SETUP_SINGLE_ISSUER (1U << 12)
#endif

struct vencejo_uring {
    int descriptor;
    uint32_t *submission_head, *submission_tail, *completion_head, *completion_tail;
    uint32_t submission_mask, completion_mask;
    struct io_uring_sqe *submissions;
    struct io_uring_cqe *completions;
    void *memory;
    size_t memory_length, submissions_length;
};

struct vencejo_uring *vencejo_uring_create(uint32_t capacity) {
    struct io_uring_params parameters = {
        .flags = IORING_SETUP_SUBMIT_ALL | IORING_SETUP_COOP_TASKRUN | IORING_SETUP_SINGLE_ISSUER};
    int descriptor = (int)syscall(SYS_io_uring_setup, capacity, &parameters);
    if (descriptor < 0) return NULL;
    struct vencejo_uring *uring = calloc(1, sizeof *uring);
    if (uring == NULL) abort();
    uring->descriptor = descriptor;
    // Both queues lie in one mapping, the submissions themselves in another (io_uring_setup(2)).
    size_t order_end = parameters.sq_off.array + parameters.sq_entries * sizeof(uint32_t);
    size_t completions_end = parameters.cq_off.cqes + parameters.cq_entries * sizeof(struct io_uring_cqe);
    uring->memory_length = order_end > completions_end ? order_end : completions_end;
    uring->submissions_length = parameters.sq_entries * sizeof(struct io_uring_sqe);
    int protection = PROT_READ | PROT_WRITE;
    uring->memory = mmap(NULL, uring->memory_length, protection, MAP_SHARED, descriptor, IORING_OFF_SQ_RING);
    uring->submissions = mmap(NULL, uring->submissions_length, protection, MAP_SHARED, descriptor, IORING_OFF_SQES);
    if (uring->memory == MAP_FAILED || uring->submissions == MAP_FAILED) {
        vencejo_uring_destroy(uring);
        return NULL;
    }
    char *memory = uring->memory;
    uring->submission_head = (uint32_t *)(memory + parameters.sq_off.head);
    uring->submission_tail = (uint32_t *)(memory + parameters.sq_off.tail);
    uring->submission_mask = *(uint32_t *)(memory + parameters.sq_off.ring_mask);
    uring->completion_head = (uint32_t *)(memory + parameters.cq_off.head);
    uring->completion_tail = (uint32_t *)(memory + parameters.cq_off.tail);
    uring->completion_mask = *(uint32_t *)(memory + parameters.cq_off.ring_mask);
    uring->completions = (struct io_uring_cqe *)(memory + parameters.cq_off.cqes);
    uint32_t *order = (uint32_t *)(memory + parameters.sq_off.array);
    for (uint32_t index = 0; index < parameters.sq_entries; index++) order[index] = index;
    return uring;
}

void vencejo_uring_destroy(struct vencejo_uring *uring) {
    if (uring->memory != MAP_FAILED) munmap(uring->memory, uring->memory_length);
    if (uring->submissions != MAP_FAILED) munmap(uring->submissions, uring->submissions_length);
    close(uring->descriptor);
    free(uring);
}

static uint32_t take_completions(struct vencejo_uring *uring, struct vencejo_transfer *transfers) {
    uint32_t head = *uring->completion_head, end = __atomic_load_n(uring->completion_tail, __ATOMIC_ACQUIRE);
    uint32_t count = end - head;
    for (; head != end; head++) {
        struct io_uring_cqe *completion = &uring->completions[head & uring->completion_mask];
        transfers[completion->user_data].result = completion->res;
    }
    __atomic_store_n(uring->completion_head, end, __ATOMIC_RELEASE);
    return count;
}

static void transfer(
    struct vencejo_uring *uring, uint8_t operation, int flags, struct vencejo_transfer *transfers, uint32_t count) {
    uint32_t tail = *uring->submission_tail;
    for (uint32_t index = 0; index < count; index++) {
        struct io_uring_sqe *submission = &uring->submissions[(tail + index) & uring->submission_mask];
        memset(submission, 0, sizeof *submission);
        submission->opcode = operation;
        submission->fd = transfers[index].descriptor;
        submission->addr = (uint64_t)(uintptr_t)transfers[index].bytes;
        submission->len = (uint32_t)transfers[index].length;
        submission->msg_flags = (uint32_t)flags;
        submission->user_data = index;
        transfers[index].result = -EAGAIN;
    }
    __atomic_store_n(uring->submission_tail, tail + count, __ATOMIC_RELEASE);
    long submitted;
    do {
        submitted = syscall(SYS_io_uring_enter, uring->descriptor, count, 0, 0, NULL, 0);
    } while (submitted < 0 && errno == EINTR);
    // The caller retries submissions that the kernel had no memory for, as after any EAGAIN.
    uint32_t taken = __atomic_load_n(uring->submission_head, __ATOMIC_ACQUIRE) - tail;
    if (taken < count) __atomic_store_n(uring->submission_tail, tail + taken, __ATOMIC_RELEASE);
    // Non-blocking operations are complete when the call returns. None may stay in flight and write to `transfers`
    // later.
    uint32_t completed = take_completions(uring, transfers);
    while (completed < taken) {
        syscall(SYS_io_uring_enter, uring->descriptor, 0, taken - completed, IORING_ENTER_GETEVENTS, NULL, 0);
        completed += take_completions(uring, transfers);
    }
}

void vencejo_uring_receive(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count) {
    if (count == 1) {
        transfers->result = (int32_t)vencejo_receive(transfers->descriptor, transfers->bytes, transfers->length);
    } else {
        transfer(uring, IORING_OP_RECV, MSG_DONTWAIT, transfers, count);
    }
}

void vencejo_uring_send(struct vencejo_uring *uring, struct vencejo_transfer *transfers, uint32_t count) {
    if (count == 1) {
        transfers->result = (int32_t)vencejo_send(transfers->descriptor, transfers->bytes, transfers->length);
    } else {
        transfer(uring, IORING_OP_SEND, MSG_DONTWAIT | MSG_NOSIGNAL, transfers, count);
    }
}
