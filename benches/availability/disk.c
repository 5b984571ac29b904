// Preloaded into a node: its flushes are slow, or hang, while the file that a variable names exists.
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_set(const char *variable) { return access(getenv(variable), F_OK) == 0; }

static int flush(long call, int file) {
    while (is_set("HUNG_FLAG")) usleep(20000);
    if (is_set("SLOW_FLAG")) sleep(1);
    return syscall(call, file);
}

int fsync(int file) { return flush(SYS_fsync, file); }
int fdatasync(int file) { return flush(SYS_fdatasync, file); }
