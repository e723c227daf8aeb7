// Preloaded into the tests under the thread sanitizer. Swift's runtime is not instrumented, so when a continuation is
// resumed before its task awaits it, the sanitizer sees no happens-before edge and reports every value passed as a
// race. These wrappers add the edge: resuming releases, and awaiting acquires. See swift_continuation_await and the
// resume functions in stdlib/public/Concurrency/Task.cpp.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>

#define SWIFT __attribute__((swiftcall))
#define SWIFT_ASYNC __attribute__((swiftasynccall))
#define CONTEXT __attribute__((swift_async_context))

static SWIFT void *(*current_task)(void);
static SWIFT_ASYNC void (*await)(void *);
static SWIFT void (*resume)(void *), (*throwing_resume)(void *), (*throwing_resume_with_error)(void *, void *);

// Processes without the sanitizer (the package's build) load this too.
static void nothing(void *task) {}
static void (*acquire)(void *) = nothing, (*release)(void *) = nothing;

__attribute__((constructor)) static void find(void) {
    current_task = dlsym(RTLD_NEXT, "swift_task_getCurrent");
    await = dlsym(RTLD_NEXT, "swift_continuation_await");
    resume = dlsym(RTLD_NEXT, "swift_continuation_resume");
    throwing_resume = dlsym(RTLD_NEXT, "swift_continuation_throwingResume");
    throwing_resume_with_error = dlsym(RTLD_NEXT, "swift_continuation_throwingResumeWithError");
    if (!dlsym(RTLD_DEFAULT, "__tsan_acquire")) return;
    acquire = dlsym(RTLD_DEFAULT, "__tsan_acquire");
    release = dlsym(RTLD_DEFAULT, "__tsan_release");
    if (current_task && await && resume && throwing_resume && throwing_resume_with_error) return;
    fputs("continuations.c: the runtime's functions have been renamed\n", stderr);
    abort();
}

// The start of AsyncContext in include/swift/ABI/Task.h.
struct context {
    void *parent;
    SWIFT_ASYNC void (*resume_parent)(CONTEXT void *);
};
static _Thread_local struct context awaited;

// A task awaits one continuation at a time, and the resume functions receive the task as their argument.
static SWIFT_ASYNC void continue_at_once(CONTEXT void *context) {
    acquire(current_task());
    __attribute__((musttail)) return awaited.resume_parent(context);
}

// The runtime calls `resume_parent`, on this thread, only if the continuation has been resumed already. Acquiring
// before the runtime checks that would miss a resume in between.
SWIFT_ASYNC void swift_continuation_await(void *context) {
    awaited = *(struct context *)context;
    ((struct context *)context)->resume_parent = continue_at_once;
    __attribute__((musttail)) return await(context);
}

SWIFT void swift_continuation_resume(void *task) {
    release(task);
    resume(task);
}

SWIFT void swift_continuation_throwingResume(void *task) {
    release(task);
    throwing_resume(task);
}

SWIFT void swift_continuation_throwingResumeWithError(void *task, void *error) {
    release(task);
    throwing_resume_with_error(task, error);
}
