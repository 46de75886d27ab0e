/* Sends and receives marked broadcast frames. Linked statically, it runs in a guest with BusyBox.
 *
 * frames send DEVICE LABEL TAGS...   one frame for each TAGS: "none", or hex such as 8100001e
 * frames listen                      prints "ready", then DEVICE LABEL TAGS of each that arrives
 */
#include <arpa/inet.h>
#include <err.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* The EtherType for experiments, and a word. */
#define MARK "\x88\xb5" "b2ct"
enum { SIZE = 128, MOST_TAG_BYTES = 16 };

static void send_frame(int raw, const char *device, const char *label, const char *tags)
{
    struct sockaddr_ll link = {.sll_family = AF_PACKET, .sll_ifindex = if_nametoindex(device)};
    socklen_t length = sizeof link;
    if (bind(raw, (void *)&link, length) || getsockname(raw, (void *)&link, &length))
        err(1, "%s", device);
    unsigned char frame[SIZE] = {0};
    memset(frame, 0xff, ETH_ALEN);
    memcpy(frame + ETH_ALEN, link.sll_addr, ETH_ALEN);
    unsigned char *next = frame + 2 * ETH_ALEN;
    for (int at = 0; at < MOST_TAG_BYTES && sscanf(tags + 2 * at, "%2hhx", next) == 1; at++)
        next++;
    snprintf((char *)next, frame + SIZE - next, MARK "%s %s", label, tags);
    if (send(raw, frame, SIZE, 0) < 0)
        err(1, "%s", device);
}

static void print_frames(int raw)
{
    setlinebuf(stdout);
    puts("ready");
    for (;;) {
        char frame[SIZE + 1] = {0}, device[IF_NAMESIZE];
        struct sockaddr_ll link;
        socklen_t length = sizeof link;
        if (recvfrom(raw, frame, SIZE, 0, (void *)&link, &length) < 0)
            err(1, "recvfrom");
        const char *mark = memmem(frame, SIZE, MARK, strlen(MARK));
        if (mark && link.sll_pkttype == PACKET_BROADCAST && if_indextoname(link.sll_ifindex, device))
            printf("%s %s\n", device, mark + strlen(MARK));
    }
}

int main(int count, char **words)
{
    int raw = socket(AF_PACKET, SOCK_RAW, htons(ETH_P_ALL));
    if (raw < 0)
        err(1, "socket");
    if (count == 2)
        print_frames(raw);
    for (int at = 4; at < count; at++)
        send_frame(raw, words[2], words[3], words[at]);
}
