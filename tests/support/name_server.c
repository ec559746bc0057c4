/* Replaces getaddrinfo through LD_PRELOAD; see name_server.rs.
 *
 * The directory $TEST_NAME_SERVER holds the file "mode", and a file "NAME.host" with the addresses
 * of each name. The C library only ever gets numeric hosts, so it never asks a real name server. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);

static int parse_numeric(const char *host, const char *service, const struct addrinfo *hints,
                         struct addrinfo **result) {
    struct addrinfo numeric = {0};
    if (hints) numeric = *hints;
    numeric.ai_flags = (numeric.ai_flags | AI_NUMERICHOST) & ~AI_ADDRCONFIG;
    return ((lookup *)dlsym(RTLD_NEXT, "getaddrinfo"))(host, service, &numeric, result);
}

static FILE *open_file(const char *name, const char *suffix, const char *access) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s%s", getenv("TEST_NAME_SERVER"), name, suffix);
    return fopen(path, access);
}

static int mode_is(const char *expected) {
    char mode[16];
    FILE *file = open_file("mode", "", "re");
    if (!file) return 0;
    int matches = fscanf(file, "%15s", mode) == 1 && strcmp(mode, expected) == 0;
    fclose(file);
    return matches;
}

static void record(const char *host) {
    FILE *file = open_file("lookups", "", "ae");
    if (!file) return;
    fprintf(file, "%s\n", host);
    fclose(file);
}

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **result) {
    int status = parse_numeric(host, service, hints, result);
    if (status != EAI_NONAME || !host) return status;

    record(host);
    while (mode_is("Silent")) usleep(50 * 1000);
    if (mode_is("Slow")) usleep(600 * 1000);
    if (mode_is("Failing")) return EAI_AGAIN;

    FILE *file = open_file(host, ".host", "re");
    if (!file) return EAI_NONAME;
    /* glibc frees a list entry by entry, so separate results can be chained. */
    struct addrinfo **end = result;
    char address[64];
    while (fscanf(file, "%63s", address) == 1) {
        if (parse_numeric(address, service, hints, end) != 0) continue;
        while (*end) end = &(*end)->ai_next;
    }
    fclose(file);
    return end == result ? EAI_NONAME : 0;
}
