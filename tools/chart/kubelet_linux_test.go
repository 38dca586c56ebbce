package chart_test

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

// A kubelet runs the pods of all machines. A real kubelet would need a container runtime and control groups. This
// kubelet works only while the test waits in until.
type kubelet struct {
	*controlPlane
	pods       []pod                 // as last listed
	containers map[string]*container // by the pod's name
	stops      []error               // the results of all stops
}

// until runs the pods until done returns nil.
func (k *kubelet) until(what string, done func() error) {
	k.t.Helper()
	k.t.Log(time.Now().Format(time.TimeOnly), "waiting for", what)
	var next time.Time
	var err error
	wait.UntilNil(k.t, what, func() error {
		if time.Now().After(next) { // so that the test leaves CPU time for the programs
			k.sync()
			err = done()
			next = time.Now().Add(200 * time.Millisecond)
		}
		return err
	})
}

// sync starts, probes and stops containers once.
func (k *kubelet) sync() {
	var list struct{ Items []pod }
	k.call("GET", core+"/pods", "", &list)
	k.pods = list.Items
	for _, p := range k.pods {
		name := p.Metadata.Name
		c := k.containers[name]
		switch {
		case p.Spec.NodeName == "": // the scheduler has not placed the pod
		case p.Metadata.DeletionTimestamp != "":
			k.terminate(name, c)
		case c == nil:
			c = k.startContainer(p)
			k.containers[name] = c
			k.report(c)
		default:
			k.runProbes(c)
		}
	}
}

// runProbes ends the test if the process has ended, or if a real kubelet would restart it.
func (k *kubelet) runProbes(c *container) {
	if len(c.ended) > 0 {
		k.t.Fatalf("%s has ended: %v", c.host.Name, <-c.ended)
	}
	ready := c.probe(c.spec.ReadinessProbe) == nil
	err := c.probe(c.spec.LivenessProbe)
	if err != nil && (c.alive || ready) {
		k.t.Fatalf("the liveness probe of %s fails: %v", c.host.Name, err)
	}
	c.alive = err == nil
	if ready != c.ready {
		c.ready = ready
		k.report(c)
	}
}

// report tells the API server the pod's address and readiness.
func (k *kubelet) report(c *container) {
	condition := "False"
	if c.ready {
		condition = "True"
	}
	k.call("PATCH", core+"/pods/"+c.host.Name+"/status", fmt.Sprintf(`{"status": {
		"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		c.host.IP, condition, time.Now().Format(time.RFC3339)), nil)
}

// terminate begins to stop a deleted pod's container, and removes the pod when the container has stopped.
func (k *kubelet) terminate(name string, c *container) {
	if c != nil {
		if c.stopped == nil {
			c.ready, c.stopped = false, make(chan error, 1)
			go func() { c.stopped <- c.stop() }() // ends with the process
		}
		if len(c.stopped) == 0 {
			return
		}
		k.stops = append(k.stops, <-c.stopped)
		must(k.t, k.network.Plug(c.host, false))
		delete(k.containers, name)
	}
	k.call("DELETE", core+"/pods/"+name+"?gracePeriodSeconds=0", "", nil)
}

// ready returns a condition for until: exactly n pods are ready.
func (k *kubelet) ready(n int) func() error {
	return func() error {
		got := 0
		for _, c := range k.containers {
			if c.ready {
				got++
			}
		}
		if got != n {
			return fmt.Errorf("%d of %d pods are ready", got, len(k.pods))
		}
		return nil
	}
}

// noPods is a condition for until.
func (k *kubelet) noPods() error {
	if len(k.pods) > 0 {
		return fmt.Errorf("%d pods are left", len(k.pods))
	}
	return nil
}
