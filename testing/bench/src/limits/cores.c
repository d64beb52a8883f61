/* A library for LD_PRELOAD: the program sees as many cores as GOMAXPROCS tells a Go program. */
#include <stdlib.h>
#include <string.h>

int sched_getaffinity(int pid, size_t size, unsigned char *set);

int sched_getaffinity([[maybe_unused]] int pid, size_t size, unsigned char *set) {
    const char *text = getenv("GOMAXPROCS");
    size_t cores = text ? strtoul(text, nullptr, 10) : 1;
    memset(set, 0, size);
    for (size_t core = 0; core < cores && core / 8 < size; core++) {
        set[core / 8] |= (unsigned char)(1 << core % 8);
    }
    return 0;
}
