// Preloaded into a node to provoke the fault that DRILL_FAULT names.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define ORIGINAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int has_fault(const char *name) {
    const char *fault = getenv("DRILL_FAULT");
    return fault && strcmp(fault, name) == 0;
}

int fdatasync(int file) {
    if (has_fault("slow disk")) usleep(130000);
    if (has_fault("sluggish disk")) usleep(70000);
    return ORIGINAL(fdatasync)(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = ORIGINAL(clock_gettime)(clock, time);
    if (clock == CLOCK_REALTIME && has_fault("fast clock")) time->tv_sec += 4;
    return result;
}

// Without io_uring, nodes send through syscall(2). Only sends that contain "FAULT" are affected.
long syscall(long number, ...) {
    long a[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++) a[index] = va_arg(list, long);
    va_end(list);
    if (number == SYS_sendto && memmem((void *)a[1], (size_t)a[2], "FAULT", 5)) {
        if (has_fault("slow sends")) usleep(100000);
        if (has_fault("failing sends")) shutdown((int)a[0], SHUT_RDWR);
    }
    return ORIGINAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
