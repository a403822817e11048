"""Changes the disk and the wall clock of a running process, with a preloaded library. Needs a C compiler."""

import pathlib
import struct
import subprocess

from harness.process import Process

# The process maps the file $MACHINE, so a change takes effect at once, and reading the clock stays cheap.
SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static volatile struct { int64_t sync_seconds, sync_error, clock_seconds; } *machine;
static int (*real_clock)(clockid_t, struct timespec *);
__attribute__((constructor)) static void start(void) {
    machine = mmap(0, sizeof *machine, PROT_READ, MAP_SHARED, open(getenv("MACHINE"), O_RDONLY | O_CLOEXEC), 0);
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
}
static int sync_with(long call, int file) {
    for (int64_t waited = 0; waited < machine->sync_seconds; waited++) sleep(1);
    if (machine->sync_error) { errno = machine->sync_error; return -1; }
    return syscall(call, file);
}
int fsync(int file) { return sync_with(SYS_fsync, file); }
int fdatasync(int file) { return sync_with(SYS_fdatasync, file); }
int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real_clock) return syscall(SYS_clock_gettime, clock, time);
    int result = real_clock(clock, time);
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += machine->clock_seconds;
    return result;
}
"""


class Machine:
    """Must be created before the process starts. Its monotonic clock stays correct."""

    def __init__(self, process: Process) -> None:
        library = process.log.with_name("machine.so")
        if not library.exists():
            compile_library(SOURCE, library)
        self.file = process.log.with_suffix(".machine")
        self.file.touch()
        self.set()
        process.settings |= {"LD_PRELOAD": str(library), "MACHINE": str(self.file)}

    def set(self, sync_seconds: int = 0, sync_error: int = 0, clock_seconds: int = 0) -> None:
        """Sets the delay and the `errno` of each sync, and the offset of the wall clock."""
        with self.file.open("r+b") as file:
            file.write(struct.pack("3q", sync_seconds, sync_error, clock_seconds))


def compile_library(source: str, library: pathlib.Path, *options: str) -> None:
    subprocess.run(["cc", "-shared", "-fPIC", *options, "-x", "c", "-o", library, "-", "-ldl"], input=source, text=True, check=True)
