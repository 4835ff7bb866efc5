#include "main.c"

#define ORDER "{\"from\":\"ada\",\"to\":\"bob\",\"amount\":30}"

static void a_transfer_moves_money(void) {
    quorate_reset();
    QUORATE_EXPECT(quorate_call(open_account, "ada"), "{\"balance\":100}");
    QUORATE_EXPECT(quorate_call(open_account, "bob"), "{\"balance\":100}");
    QUORATE_EXPECT(quorate_call(transfer, ORDER), "{\"balance\":70}");
    QUORATE_EXPECT(quorate_call(balance, "bob"), "{\"balance\":130}");
}

static void a_failed_transfer_changes_nothing(void) {
    quorate_reset();
    quorate_call(open_account, "ada");
    QUORATE_EXPECT(quorate_call(transfer, ORDER), "error: bob has no account");
    QUORATE_EXPECT(quorate_call(balance, "ada"), "{\"balance\":100}");
}

static void names_can_have_escapes(void) {
    QUORATE_EXPECT(json_string("{\"to\": \"\\\"\\u0041\\u00eb\\u20ac\\ud83d\\ude00\"}", "to"), "\"Aë€😀");
}

int main(void) {
    a_transfer_moves_money();
    a_failed_transfer_changes_nothing();
    names_can_have_escapes();
    puts("ok");
}
