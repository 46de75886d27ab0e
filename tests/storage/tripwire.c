/* Preloaded into each command of a driver: it waits until faults.py lets it start. */
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

__attribute__((constructor)) static void wait_for_test(void) {
    struct sockaddr_un address = {AF_UNIX, "/run/rig/tripwire"};
    int connection = socket(AF_UNIX, SOCK_STREAM, 0);
    char answer;
    if (connect(connection, (struct sockaddr *)&address, sizeof address) == 0)
        while (read(connection, &answer, 1) > 0) {}
    close(connection);
}
