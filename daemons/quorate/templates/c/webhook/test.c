#include "main.c"

// The signature of `{}` with the secret `development`.
#define SIGNATURE "sha256=787bb5979896d1045f3384d34f7a390e673fa1fb1d8b37b246cbc0bd1aa46710"

// Returns the first line of the answer.
static char *post(const char *body, const char *signature) {
    setenv("WEBHOOK_SECRET", "development", true);
    setenv("REQUEST_METHOD", "POST", true);
    setenv("HTTP_X_HUB_SIGNATURE_256", signature, true);
    return strtok(quorate_call(receive, body), "\n");
}

static void a_signed_delivery_is_accepted(void) { QUORATE_EXPECT(post("{}", SIGNATURE), "Status: 200"); }

static void a_wrong_or_missing_signature_is_refused(void) {
    QUORATE_EXPECT(post("[]", SIGNATURE), "Status: 401");
    QUORATE_EXPECT(post("{}", ""), "Status: 401");
}

// The HMAC for a key and a message that consist of the letter `a`.
static char *hmac_of(size_t key_length, size_t length) {
    static char letters[200], hex[65];
    memset(letters, 'a', sizeof letters);
    hmac_sha256(letters, key_length, letters, length, hex);
    return hex;
}

// The expected values are those of Python's `hmac`.
static void the_hmac_is_right_around_the_size_of_a_block(void) {
    QUORATE_EXPECT(hmac_of(1, 0), "3acdaa86b3d73e8d18b7019d3f520000531a23db3b6dda7a94ad28db61a9008c");
    QUORATE_EXPECT(hmac_of(64, 55), "360f49530f657e17a4b2af42238b89922293581954703ba77216416907826ff5");
    QUORATE_EXPECT(hmac_of(65, 56), "8e43fb2151964c16b99c7418bab6f79fe166370a69f06d9644ab297c1f397f23");
    QUORATE_EXPECT(hmac_of(131, 200), "eb745f6243dad189252eca9af54722c0413113d435e575c0b080150dedf52e48");
}

int main(void) {
    a_signed_delivery_is_accepted();
    a_wrong_or_missing_signature_is_refused();
    the_hmac_is_right_around_the_size_of_a_block();
    puts("ok");
}
