package main

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// The signature of {} with the secret "development".
const signature = "sha256=787bb5979896d1045f3384d34f7a390e673fa1fb1d8b37b246cbc0bd1aa46710"

func expect(t *testing.T, body, signature string, status int) {
	t.Helper()
	t.Setenv("WEBHOOK_SECRET", "development")
	answer, request := httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader(body))
	request.Header.Set("X-Hub-Signature-256", signature)
	receive(answer, request)
	if answer.Code != status {
		t.Errorf("found %d, expected %d", answer.Code, status)
	}
}

func TestASignedDeliveryIsAccepted(t *testing.T) {
	expect(t, "{}", signature, 200)
}

func TestAWrongOrMissingSignatureIsRefused(t *testing.T) {
	expect(t, "[]", signature, 401)
	expect(t, "{}", "", 401)
}
