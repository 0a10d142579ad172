// Delays the end of each connection after its last bytes, as a busy machine sometimes does. Loaded with LD_PRELOAD.
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int shutdown(int socket, int how) {
    usleep(60000);
    return syscall(SYS_shutdown, socket, how);
}
