package federation

import (
	"context"
	"errors"
	"fmt"
	"strings"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
)

// Check tries, step by step, what links to an upstream with this parameter would do there, and deletes again what it
// has declared. vhost is the parameter's, cluster the name of this cluster.
func Check(ctx context.Context, dial *link.Dialer, vhost, cluster string, value map[string]any) []link.Step {
	var t link.DryRun
	remote := t.Open(ctx, dial, atUpstream, term.Strings(value["uri"]), vhost)
	if remote == nil {
		return t.Steps
	}
	defer remote.Close()
	var err error
	if remote.ClusterName() == cluster && !isLocal(ctx, dial, remote) {
		err = fmt.Errorf("both are called '%s': change one with mqctl set_cluster_name", cluster)
	}
	t.Try("tell the upstream's cluster from this one by its name", err)
	if text, _ := value["selector"].(string); strings.TrimSpace(text) != "" && value["queue"] != nil {
		t.Try(atUpstream+": consume with a selector", remote.CheckSelects()) // links of exchanges do without
	}
	name := "federation: check -> " + cluster
	exchange, named := value["exchange"].(string)
	made := t.Try(atUpstream+": declare a queue called 'federation: …'", remote.On(func(ch *client.Channel) error {
		_, err := ch.QueueDeclare(name, false, true, true, false, client.Table{purposeArg: purpose})
		return err
	}))
	if !made {
		return t.Steps
	}
	if named {
		err := remote.On(func(ch *client.Channel) error { return ch.QueueBind(name, "check", exchange, false, nil) })
		if link.Code(err) == client.NotFound {
			t.Try(fmt.Sprintf("%s: there is no exchange '%s', the link will declare it", atUpstream, exchange), nil)
		} else {
			t.Try(fmt.Sprintf("%s: bind to exchange '%s'", atUpstream, exchange), err)
		}
	}
	err = remote.On(func(ch *client.Channel) error {
		_, err := ch.QueueDelete(name, false, false, false)
		return err
	})
	if err != nil {
		t.Try(atUpstream+": delete the queue", errors.New(link.Reason(err)))
	}
	return t.Steps
}

// isLocal reports whether the connection remote leads to this broker.
func isLocal(ctx context.Context, dial *link.Dialer, remote *link.Conn) bool {
	local, err := dial.OpenLocal(ctx, remote.URI.VHost, "check")
	if err != nil {
		return false // this broker has no such vhost
	}
	defer local.Close()
	same, err := link.Same(remote, local)
	return same && err == nil
}
