package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// errForgotten means that the cluster has removed a pod that was scaled down and is now back. Outside Kubernetes an
// operator has to reset such a node.
var errForgotten = errors.New("the cluster has forgotten this node while it was away: it joins as a new one")

// podRefusal returns errForgotten if err means that this node was removed and it is discovered as a pod. Otherwise it
// returns err.
func (m *Member) podRefusal(err error) error {
	if m.settings.ByKubernetes() && errors.Is(err, consensus.Removed(m.Net.Self().Node)) {
		return errForgotten
	}
	return err
}

// replaceFormer asks the cluster to remove the earlier node with this node's name, if the name is derived from the
// pod's. Kubernetes never runs two pods of the same name, so that node is gone, and its disk with it. Outside
// Kubernetes an operator has to remove it.
func (m *Member) replaceFormer(ctx context.Context, join []cluster.ID) {
	limited, stop := context.WithTimeout(ctx, noticeTime)
	defer stop()
	for {
		why := m.requestRemoval(limited, join)
		if why == nil {
			return
		}
		if !pulse.Sleep(limited.Done(), time.Second/4) {
			m.log.Warn("former node of the same name not removed from the cluster", "reason", why)
			return
		}
	}
}

func (m *Member) requestRemoval(ctx context.Context, join []cluster.ID) (why error) {
	pod, err := m.ownPod(ctx)
	if err != nil {
		return err
	}
	_, host, _ := strings.Cut(m.opt.Name, "@")
	host, _, _ = strings.Cut(host, ".")
	if host != pod.Name {
		// Another name, such as one derived from the address, may belong to a pod that is down and will return with a
		// different one.
		return nil
	}
	for _, id := range join {
		// Gossip comes first, because either end may have to dial the other.
		if err := m.gossip.Join(ctx, []string{m.Net.Address(id)}); err != nil {
			why = errors.Join(why, err)
			continue
		}
		_, err := m.Net.Call(ctx, id, append([]byte{callRemoveNamesake}, m.opt.Name...))
		if err == nil {
			return nil
		}
		why = errors.Join(why, err)
	}
	return why
}

// ownPod returns the pod that the node runs in.
func (m *Member) ownPod(ctx context.Context) (cluster.Pod, error) {
	pods, err := m.kubernetes().Pods(ctx)
	if err != nil {
		return cluster.Pod{}, err
	}
	_, port, err := net.SplitHostPort(m.Net.Addr().String())
	if err != nil {
		return cluster.Pod{}, err
	}
	for _, p := range pods {
		if _, err := m.Net.Identify(ctx, net.JoinHostPort(p.IP, port)); errors.Is(err, cluster.ErrSelf) {
			return p, nil
		}
	}
	return cluster.Pod{}, errors.New("this pod is not among those of the service yet")
}

// removeNamesake removes the node with the given name from the cluster, unless it is the requester, who.
func (m *Member) removeNamesake(ctx context.Context, name string, who cluster.ID) error {
	for _, n := range m.Group.Registry() {
		if n.Name != name || n.Who.Node == who {
			continue
		}
		if err := m.Forget(ctx, name, true); err != nil { // its disk is gone
			return fmt.Errorf("forget the former %s: %w", name, err)
		}
		m.log.Warn("replacing a node that lost its disk", "node", name)
	}
	return nil
}
