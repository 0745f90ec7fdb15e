package client

import "testing"

func TestDebtOfSecondAttemptsIsBounded(t *testing.T) {
	var b budget
	for range 100 * savedAttempts {
		b.charge()
	}
	if b.take() {
		t.Fatal("a second attempt is left")
	}
	for range savedAttempts * callsPerAttempt {
		b.earn()
	}
	if !b.take() {
		t.Error("the debt outlasts as many calls as fill the savings")
	}
}
