package args

import (
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/topicconfig"
)

// A Misspelling is a queue argument that Warren does not know, but that is almost the name of a known argument.
type Misspelling struct{ Name, Meant string }

const (
	editsMax    = 2  // between a misspelt name and the known name
	examinedMax = 32 // arguments of one queue, because a client may send thousands
)

// knownNames has queueArguments, and the arguments that other code validates.
var knownNames = func() []string {
	names := []string{
		"x-consumer-timeout", "x-selector", "x-stream-offset", topicconfig.Argument, topicconfig.CreatedArgument,
		Supplied,
	}
	for _, a := range queueArguments {
		names = append(names, a.name)
	}
	return names
}()

// Unknown returns the names of the arguments of a queue that have no meaning.
func Unknown(args amqp.Table) (names []string) {
	for _, f := range args {
		if !slices.Contains(knownNames, f.Name) {
			names = append(names, f.Name)
		}
	}
	return names
}

// Misspellings returns the misspelt arguments of a queue. As in RabbitMQ, such arguments are stored and ignored.
func Misspellings(args amqp.Table) (found []Misspelling) {
	for _, f := range args[:min(len(args), examinedMax)] {
		if slices.Contains(knownNames, f.Name) {
			continue
		}
		name := strings.ReplaceAll(strings.ToLower(f.Name), "_", "-")
		meant, least := "", editsMax+1
		for _, known := range knownNames {
			if max(len(name)-len(known), len(known)-len(name)) > editsMax {
				continue
			}
			if edits := smetrics.WagnerFischer(name, known, 1, 1, 1); edits < least {
				meant, least = known, edits
			}
		}
		if meant != "" {
			found = append(found, Misspelling{f.Name, meant})
		}
	}
	return found
}
