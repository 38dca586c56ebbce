package tree

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// leaves are the folders of the protocols that can be deleted.
var leaves = []string{"mqtt", "kafka", "rocketmq", "stomp", "amqp1"}

// Only the two files that register a protocol import it from outside its folder. No test does. So the rest builds
// without it, and `make leaves` shows that its tests pass.
func TestProtocolsAreLeaves(t *testing.T) {
	for _, p := range packages(t) {
		for _, f := range slices.Concat(p.files, p.tests) {
			file := p.fset.File(f.Pos()).Name()
			for _, i := range f.Imports {
				below, _ := strings.CutPrefix(strings.Trim(i.Path.Value, `"`), module+"internal/protocol/")
				name, _, _ := strings.Cut(below, "/")
				own := strings.HasPrefix(file, "internal/protocol/"+name+"/")
				registers := file == "internal/protocol/all/all.go" || file == "internal/config/all/all.go"
				if slices.Contains(leaves, name) && !own && !registers {
					t.Errorf("%s imports the protocol %s", file, name)
				}
			}
		}
	}
}

// storedNames are the identifiers by which other packages may name a protocol. Their values are stored, or sent between
// nodes.
var storedNames = strings.Fields(`
	AnnotationMQTT AnnotationSTOMP STOMPSubscriptionPrefix KindKafka KindMQTT KindRocketMQ MQTTQoS0
	Kafka MQTT RocketMQ STOMPTransactions
	RoutingKafka kafkaHash RunsToKafka ToKafka`)

var namesProtocol = regexp.MustCompile(`(?i)mqtt|kafka|rocketmq|stomp`)

func TestOnlyStoredNamesNameAProtocol(t *testing.T) {
	b := linkedBroker(t)
	for dir, uses := range b.uses {
		if namesProtocol.MatchString(dir) || strings.Contains(dir, "mqctl/") { // a client, also inside a node
			continue
		}
		for id := range uses {
			if namesProtocol.MatchString(id.Name) && !slices.Contains(storedNames, id.Name) {
				t.Errorf("%s: %s belongs below internal/protocol", b.fset.Position(id.Pos()), id.Name)
			}
		}
	}
}
