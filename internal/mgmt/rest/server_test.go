package rest

import (
	"context"
	"log/slog"
	"testing"
)

// TestCloseWhileRequestHangs checks that Close waits for a hanging request only until its context ends.
func TestCloseWhileRequestHangs(t *testing.T) {
	s := New(Options{Log: slog.New(slog.DiscardHandler)})
	s.active.RLock() // as ServeHTTP does
	defer s.active.RUnlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Close(ctx)
}
