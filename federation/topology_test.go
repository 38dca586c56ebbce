package federation

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"
)

// An upstream without the federation plugin is recognised, whichever way its version refuses the exchange.
func TestUnknownType(t *testing.T) {
	for _, tt := range []struct {
		code   int
		reason string
		want   bool
	}{
		{503, "COMMAND_INVALID - unknown exchange type 'x-federation-upstream'", true},
		{406, "PRECONDITION_FAILED - unknown exchange type 'x-federation-upstream'", true},
		{406, "PRECONDITION_FAILED - invalid exchange type 'x-federation-upstream'", true},
		{406, "PRECONDITION_FAILED - inequivalent arg 'durable' for exchange 'x' in vhost '/'", false},
		{403, "ACCESS_REFUSED - configure access to exchange 'x' in vhost '/' refused for user 'u'", false},
	} {
		if got := unknownType(&client.Error{Code: tt.code, Reason: tt.reason}); got != tt.want {
			t.Errorf("%s: %t, want %t", tt.reason, got, tt.want)
		}
	}
}
