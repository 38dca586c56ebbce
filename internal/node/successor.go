package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
)

// errForgotten says that the cluster has forgotten a pod that was scaled away, and now is wanted again. Elsewhere
// an operator has to reset such a node.
var errForgotten = errors.New("the cluster has forgotten this node while it was away: it joins as a new one")

// podRefusal says what a refusal means for a pod.
func (m *member) podRefusal(err error) error {
	if m.settings.ByPods() && errors.Is(err, consensus.Removed(m.net.Self().Node)) {
		return errForgotten
	}
	return err
}

// replaceFormer has the cluster forget the node of this one's name, if that is its pod's. Kubernetes runs no two pods of
// one name, so that node is gone, and its disk with it. Elsewhere an operator has to say so.
func (m *member) replaceFormer(ctx context.Context, join []cluster.ID) {
	patience, stop := context.WithTimeout(ctx, noticeTime)
	defer stop()
	for {
		why := m.askForPlace(patience, join)
		if why == nil {
			return
		}
		select {
		case <-patience.Done():
			m.log.Warn("former node of the same name not removed from the cluster", "reason", why)
			return
		case <-time.After(time.Second / 4):
		}
	}
}

func (m *member) askForPlace(ctx context.Context, join []cluster.ID) (why error) {
	pod, err := m.ownPod(ctx)
	if err != nil {
		return err
	}
	_, host, _ := strings.Cut(m.node.Name(), "@")
	if host, _, _ = strings.Cut(host, "."); host != pod.Name {
		return nil // a name that follows from the address, say, may be that of a pod that is down and has another one next
	}
	for _, id := range join {
		if err := m.gossip.Join(ctx, []string{m.net.Address(id)}); err != nil { // either end may have to dial the other
			why = errors.Join(why, err)
			continue
		}
		_, err := m.net.Call(ctx, id, append([]byte{askPlace}, m.node.Name()...))
		if err == nil {
			return nil
		}
		why = errors.Join(why, err)
	}
	return why
}

// ownPod returns the pod that the node runs in.
func (m *member) ownPod(ctx context.Context) (cluster.Pod, error) {
	pods, err := m.kubernetes().Pods(ctx)
	if err != nil {
		return cluster.Pod{}, err
	}
	_, port, err := net.SplitHostPort(m.net.Addr().String())
	if err != nil {
		return cluster.Pod{}, err
	}
	for _, p := range pods {
		if _, err := m.net.Ask(ctx, net.JoinHostPort(p.IP, port)); errors.Is(err, cluster.ErrSelf) {
			return p, nil
		}
	}
	return cluster.Pod{}, errors.New("this pod is not among those of the service yet")
}

// makeRoom forgets the node that has a name, unless that is the one that asks.
func (m *member) makeRoom(ctx context.Context, name string, who cluster.ID) error {
	for _, n := range m.group.Registry() {
		if n.Name != name || n.Who.Node == who {
			continue
		}
		if err := m.Forget(ctx, name); err != nil {
			return fmt.Errorf("forget the former %s: %w", name, err)
		}
		m.log.Warn("replacing a node that lost its disk", "node", name)
	}
	return nil
}
