// Accepts the deliveries of a webhook that are signed with WEBHOOK_SECRET, as GitHub signs them.

#include "hmac.h"
#include "quorate.h"

static void answer(int status, const char *text) {
    quorate_print(quorate_format("Status: %d\nContent-Type: text/plain\n\n%s\n", status, text));
}

// Checks a signature such as `sha256=0123…` in constant time.
static bool is_signed(QuorateBytes body, const char *signature, const char *secret) {
    if (strncmp(signature, "sha256=", 7) || strlen(signature) != 7 + 64) return false;
    char expected[65];
    hmac_sha256(secret, strlen(secret), body.data, body.length, expected);
    volatile char difference = 0;
    for (int i = 0; i < 64; i++) difference |= expected[i] ^ signature[7 + i];
    return !difference;
}

static void receive(void) {
    const char *secret = quorate_variable("WEBHOOK_SECRET");
    if (!*secret) quorate_fail("the variable WEBHOOK_SECRET is not set");
    QuorateBytes body = quorate_input();
    if (strcmp(quorate_variable("REQUEST_METHOD"), "POST")) {
        quorate_print("Allow: POST\n");
        answer(405, "Only POST is allowed");
    } else if (!is_signed(body, quorate_variable("HTTP_X_HUB_SIGNATURE_256"), secret)) {
        answer(401, "The signature is wrong or missing");
    } else {
        // The delivery is authentic. Act on it here.
        fprintf(stderr, "received %zu bytes\n", body.length);
        answer(200, "Accepted");
    }
}

QUORATE_EXPORT(_start, receive)
