package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
)

// farewell is how long the link to a removed node is kept, so that the node can learn that it may stop.
const farewell = 10 * time.Second

// places is the store key for the addresses of the other nodes. A starting node must reach them before it can receive
// the group's decisions.
var places = []byte("places")

// Places returns the addresses of the other nodes, as recorded in a data folder. The folder's node must not be running.
func Places(dir string) (map[cluster.ID]string, error) {
	_, s, err := openPast(dir)
	if err == errNoPast {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer s.Close()
	data, err := s.Get(places)
	if err != nil {
		return nil, nil // the node has never had peers
	}
	var found map[cluster.ID]string
	err = json.Unmarshal(data, &found)
	return found, err
}

func (g *Group) linkPlaces() {
	data, err := g.store.Get(places)
	if err != nil {
		return // the node has never been part of a group
	}
	if err := json.Unmarshal(data, &g.places); err != nil {
		g.log.Warn("damaged file of cluster addresses", "error", err)
	}
	for id, address := range g.places {
		if g.net.Address(id) == "" {
			g.net.Link(id, address)
		}
	}
}

// updatePlaces links with nodes that are new or have moved. It does nothing until this incarnation is admitted, because
// the old log entries that are replayed after a start contain old addresses.
func (g *Group) updatePlaces() {
	if !g.isReady() {
		return
	}
	known := map[cluster.ID]string{}
	g.state.mu.RLock()
	for _, n := range g.state.reg.Nodes {
		if n.Address != "" && n.Who.Node != g.self.Node {
			known[n.Who.Node] = n.Address
		}
	}
	g.state.mu.RUnlock()
	for id, since := range g.gone {
		if now()-since > farewell {
			g.net.Unlink(id)
			delete(g.gone, id)
		}
	}
	if maps.Equal(known, g.places) {
		return
	}
	for id, address := range known {
		if g.places[id] != address {
			g.net.Link(id, address)
		}
	}
	for id := range g.places {
		if known[id] == "" {
			g.gone[id] = now()
		}
	}
	g.places = known
	data, err := json.Marshal(known)
	if err == nil {
		err = g.store.Set(places, data)
	}
	if err != nil {
		g.log.Warn("cluster addresses not saved", "error", err)
	}
}

// inquire asks the other nodes whether they refuse this one, for as long as it is not admitted. If all that answer do,
// it calls refuse, which ends the wait. It is needed because links do not report why they are refused.
func (g *Group) inquire(ctx context.Context, addresses []string, refuse context.CancelCauseFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		refusal, friends := cluster.Refused(""), 0
		for _, a := range addresses {
			_, err := g.net.Ask(ctx, a)
			if errors.Is(err, cluster.ErrRecovered) { // final, even if nodes that missed the recovery accept this one
				refuse(err)
				return
			}
			if err == nil {
				friends++
			} else {
				errors.As(err, &refusal)
			}
		}
		if refusal != "" && friends == 0 {
			refuse(refusal)
			return
		}
	}
}
