#include <stdlib.h>

// By default, Swift Testing starts all tests at once, and thousands of them would starve those that run in real time.
// A package has no setting for that, so this makes plain `swift test` run one at a time.
__attribute__((constructor)) static void limit_parallel_tests(void) {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0);
}
