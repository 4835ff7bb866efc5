// A ledger: money moves between accounts. A call that fails changes nothing.

#include "json.h"
#include "quorate.h"

// What each new account has.
#define GIFT 100

static char *key(const char *name) { return quorate_format("balance/%s", name); }

static long long read_balance(const char *name) {
    QuorateBytes value = quorate_get(key(name));
    if (!value.data) quorate_fail(quorate_format("%s has no account", name));
    return atoll(value.data);
}

static void write_balance(const char *name, long long balance) {
    char *value = quorate_format("%lld", balance);
    quorate_set(key(name), value, strlen(value));
}

static void answer(const char *name) { quorate_print(quorate_format("{\"balance\":%lld}", read_balance(name))); }

static void open_account(void) {
    char *name = quorate_text();
    if (!*name) quorate_fail("an account needs a name");
    if (quorate_get(key(name)).data) quorate_fail(quorate_format("%s already has an account", name));
    write_balance(name, GIFT);
    answer(name);
}

static void transfer(void) {
    char *order = quorate_text();
    char *from = json_string(order, "from"), *to = json_string(order, "to");
    long long amount;
    if (!from || !to || !json_integer(order, "amount", &amount) || amount < 1)
        quorate_fail("expected an order such as {\"from\":\"ada\",\"to\":\"bob\",\"amount\":30}");
    long long left = read_balance(from) - amount;
    if (left < 0) quorate_fail(quorate_format("%s does not have enough money", from));
    write_balance(from, left);
    write_balance(to, read_balance(to) + amount);
    answer(from);
}

static void balance(void) { answer(quorate_text()); }

QUORATE_EXPORT(open, open_account)
QUORATE_EXPORT(transfer, transfer)
QUORATE_EXPORT(balance, balance)
