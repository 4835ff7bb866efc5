#include "main.c"

int main(void) {
    quorate_reset();
    quorate_test.caller = "ada";
    QUORATE_EXPECT(quorate_call(start, ""), "abd dba 600 36");
    QUORATE_EXPECT(quorate_advance(7200000, ring), "");
    QUORATE_EXPECT(quorate_call(rung, ""), "first()a_second()");
}
