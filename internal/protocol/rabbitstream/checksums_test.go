package rabbitstream

import (
	"testing"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

func TestOnlyKnownClientsVerifyChecksums(t *testing.T) {
	for _, tt := range []struct {
		product, platform, version string
		want                       bool
	}{
		{"RabbitMQ Stream", "Java", "1.13.2", true},
		{"RabbitMQ Stream", "Golang", "2.0.0", true},
		{"RabbitMQ Stream", "Golang", "1.5.8", false},
		{"RabbitMQ Stream", "Python", "", false},
		{"RabbitMQ Stream", ".NET", "1.9.0", false},
		{"another client", "Java", "9.0", false},
		{"", "", "", false},
	} {
		properties := tableOf(wire.Properties{
			{Name: "product", Value: tt.product}, {Name: "platform", Value: tt.platform},
			{Name: "version", Value: tt.version},
		})
		if got := verifiesChecksums(properties); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
