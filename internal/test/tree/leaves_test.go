package tree

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// leaves are the folders of the protocols that can be deleted.
var leaves = []string{"mqtt", "kafka", "stomp", "amqp1"}

// Deleting a protocol's folder and its two imports leaves a program that builds. Only tests of the protocol import it
// too.
func TestProtocolsAreLeaves(t *testing.T) {
	for _, p := range packages(t) {
		for _, f := range p.files {
			file := p.fset.File(f.Pos()).Name()
			for _, i := range f.Imports {
				below, _ := strings.CutPrefix(strings.Trim(i.Path.Value, `"`), module+"internal/protocol/")
				name, _, _ := strings.Cut(below, "/")
				own := strings.HasPrefix(file, "internal/protocol/"+name+"/")
				registers := file == "internal/protocol/all/all.go" || file == "internal/config/all/all.go"
				tests := strings.HasPrefix(file, "internal/test/")
				if slices.Contains(leaves, name) && !own && !registers && !tests {
					t.Errorf("%s imports the protocol %s", file, name)
				}
			}
		}
	}
}

// storedNames are the identifiers by which other packages may name a protocol. Their values are stored, or sent between
// nodes.
var storedNames = strings.Fields(`
	AnnotationMQTT AnnotationSTOMP STOMPSubscriptionPrefix KindKafka KindMQTT MQTTQoS0 mqttsession
	Kafka MQTT STOMPTransactions
	RoutingKafka kafkaHash RunsToKafka ToKafka`)

var namesProtocol = regexp.MustCompile(`(?i)mqtt|kafka|stomp`)

func TestOnlyStoredNamesNameAProtocol(t *testing.T) {
	b := linkedBroker(t)
	for dir, uses := range b.uses {
		// An ephemeral node tells its user the addresses of all protocols.
		if namesProtocol.MatchString(dir) || dir == "internal/node/ephemeral" || dir == "cmd/warren" {
			continue
		}
		for id := range uses {
			if namesProtocol.MatchString(id.Name) && !slices.Contains(storedNames, id.Name) {
				t.Errorf("%s: %s belongs below internal/protocol", b.fset.Position(id.Pos()), id.Name)
			}
		}
	}
}
