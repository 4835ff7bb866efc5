// HMAC (RFC 2104) with SHA-256 (FIPS 180-4).
#pragma once

#include <stdint.h>
#include <string.h>

typedef struct {
    uint32_t state[8];
    uint8_t block[64];
    uint64_t length;
} Sha256;

static inline Sha256 sha256_new(void) {
    return (Sha256){.state = {
        0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
    }};
}

static inline uint32_t sha256_rotate(uint32_t word, int bits) { return word >> bits | word << (32 - bits); }

static inline void sha256_compress(Sha256 *hash) {
    static const uint32_t k[64] = {
        0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
        0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
        0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
        0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
        0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
        0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
        0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
        0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
    };
    uint32_t w[64] = {0}, *state = hash->state;
    for (int i = 0; i < 64; i++) w[i / 4] = w[i / 4] << 8 | hash->block[i];
    for (int i = 16; i < 64; i++) {
        uint32_t s0 = sha256_rotate(w[i - 15], 7) ^ sha256_rotate(w[i - 15], 18) ^ w[i - 15] >> 3;
        uint32_t s1 = sha256_rotate(w[i - 2], 17) ^ sha256_rotate(w[i - 2], 19) ^ w[i - 2] >> 10;
        w[i] = w[i - 16] + s0 + w[i - 7] + s1;
    }
    uint32_t a = state[0], b = state[1], c = state[2], d = state[3];
    uint32_t e = state[4], f = state[5], g = state[6], h = state[7];
    for (int i = 0; i < 64; i++) {
        uint32_t s0 = sha256_rotate(a, 2) ^ sha256_rotate(a, 13) ^ sha256_rotate(a, 22);
        uint32_t s1 = sha256_rotate(e, 6) ^ sha256_rotate(e, 11) ^ sha256_rotate(e, 25);
        uint32_t t1 = h + s1 + ((e & f) ^ (~e & g)) + k[i] + w[i];
        uint32_t t2 = s0 + ((a & b) ^ (a & c) ^ (b & c));
        h = g, g = f, f = e, e = d + t1, d = c, c = b, b = a, a = t1 + t2;
    }
    state[0] += a, state[1] += b, state[2] += c, state[3] += d;
    state[4] += e, state[5] += f, state[6] += g, state[7] += h;
}

static inline void sha256_byte(Sha256 *hash, uint8_t byte) {
    hash->block[hash->length++ % 64] = byte;
    if (hash->length % 64 == 0) sha256_compress(hash);
}

static inline void sha256_add(Sha256 *hash, const void *bytes, size_t length) {
    for (size_t i = 0; i < length; i++) sha256_byte(hash, ((const uint8_t *)bytes)[i]);
}

static inline void sha256_finish(Sha256 *hash, uint8_t digest[32]) {
    uint64_t bits = hash->length * 8;
    sha256_byte(hash, 0x80);
    while (hash->length % 64 != 56) sha256_byte(hash, 0);
    for (int i = 0; i < 8; i++) sha256_byte(hash, (uint8_t)(bits >> (56 - 8 * i)));
    for (int i = 0; i < 32; i++) digest[i] = (uint8_t)(hash->state[i / 4] >> (24 - 8 * (i % 4)));
}

// Writes the HMAC of a message as a string of 64 hexadecimal digits.
static inline void hmac_sha256(const void *key, size_t key_length, const void *message, size_t length, char hex[65]) {
    uint8_t padded[64] = {0}, digest[32];
    if (key_length > sizeof padded) {
        Sha256 hash = sha256_new();
        sha256_add(&hash, key, key_length);
        sha256_finish(&hash, padded);
    } else {
        memcpy(padded, key, key_length);
    }
    Sha256 inner = sha256_new(), outer = sha256_new();
    for (int i = 0; i < 64; i++) sha256_byte(&inner, padded[i] ^ 0x36), sha256_byte(&outer, padded[i] ^ 0x5c);
    sha256_add(&inner, message, length);
    sha256_finish(&inner, digest);
    sha256_add(&outer, digest, sizeof digest);
    sha256_finish(&outer, digest);
    for (int i = 0; i < 64; i++) hex[i] = "0123456789abcdef"[digest[i / 2] >> (i % 2 ? 0 : 4) & 15];
    hex[64] = 0;
}
