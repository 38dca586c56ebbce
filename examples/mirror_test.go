package examples_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	amqp "github.com/rabbitmq/amqp091-go"
)

var (
	disks = deployment{
		name: "mirror, 3 disk nodes", folder: "mirror",
		begin: func(l *lab) { beginMirror(l) }, whole: mirrored, faults: mirrorFaults, long: true,
	}
	memory = deployment{
		name: "mirror, 2 RAM nodes and 1 disk node", folder: "mirror",
		begin: func(l *lab) { beginMirror(l, "mq2", "mq3") }, whole: mirrored, faults: mirrorFaults,
	}
)

const virtual = "10.0.0.10"

var brokers = []string{"mq1", "mq2", "mq3"}

func beginMirror(l *lab, inMemory ...string) {
	for _, name := range brokers {
		m := l.machines[name]
		m.install("warren.conf")
		if slices.Contains(inMemory, name) {
			m.install("ram.conf")
		}
		m.warren()
	}
	l.balance()
	l.trade()
}

// balance starts both load balancers.
func (l *lab) balance() {
	for _, name := range []string{"lb1", "lb2"} {
		m := l.machines[name]
		m.install("haproxy.cfg", "keepalived.conf")
		m.haproxy()
		m.keepalived()
	}
}

// trade starts a client that publishes orders and one that consumes them.
func (l *lab) trade() {
	declare := func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
		return err
	}
	l.join("shop", "10.0.0.101", virtual, true, publisher("", "orders", declare))
	l.join("depot", "10.0.0.102", virtual, false, consumer("orders", declare))
}

// active returns the load balancer that has the virtual address.
func (l *lab) active() (m *machine) {
	l.until("somebody has the virtual address", func() error {
		for _, name := range []string{"lb1", "lb2"} {
			m = l.machines[name]
			if m.Has(virtual) {
				return nil
			}
		}
		return errors.New("nobody has it")
	})
	return m
}

type place struct {
	Node   string
	InSync []string `json:"synchronised_slave_nodes"`
}

// balanced returns why neither load balancer is ready to replace the other, nil if one is.
func (l *lab) balanced() error {
	active, ready := 0, 0
	for _, name := range []string{"lb1", "lb2"} {
		log := l.machines[name].logs["keepalived"].String()
		log = log[max(0, strings.LastIndex(log, "Entering ")):]
		switch {
		case strings.HasPrefix(log, "Entering MASTER"):
			active++
		case strings.HasPrefix(log, "Entering BACKUP"):
			ready++
		}
	}
	if active != 1 || ready != 1 {
		return fmt.Errorf("%d load balancers have the virtual address, and %d could take it", active, ready)
	}
	return nil
}

// mirrored returns why the orders are not on all brokers, nil if they are.
func mirrored(l *lab) error {
	if err := l.balanced(); err != nil {
		return err
	}
	for _, name := range brokers {
		var p place
		if err := l.machines[name].api("queues/%2F/orders", &p); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		} else if len(p.InSync) != 2 {
			return fmt.Errorf("%s: %+v", name, p)
		}
	}
	return nil
}

// server returns the broker that serves the orders.
func (l *lab) server() *machine {
	var m *machine
	l.until("a broker serves the orders", func() error {
		var p place
		err := l.machines["mq3"].api("queues/%2F/orders", &p)
		_, name, _ := strings.Cut(p.Node, "@")
		m = l.machines[name]
		if m == nil && err == nil {
			err = fmt.Errorf("%+v", p)
		}
		return err
	})
	return m
}

var mirrorFaults = []fault{
	{"the broker that serves the queue is killed", true, func(l *lab) {
		m := l.server()
		l.outage(func() { m.kill("warren") }, l.clients...)
		m.warren()
	}},
	{"its machine is lost", false, func(l *lab) { l.unplug(l.server()) }},
	{"it hangs", false, func(l *lab) {
		m := l.server()
		l.outage(func() { m.signal("warren", syscall.SIGSTOP) }, l.clients...)
		m.signal("warren", syscall.SIGCONT)
	}},
	{"it is stopped for maintenance", false, func(l *lab) {
		m := l.server()
		l.outage(func() { m.stop("warren") }, l.clients...)
		m.warren()
	}},
	{"all brokers are killed, and started again", false, func(l *lab) {
		l.outage(func() {
			for _, name := range brokers {
				l.machines[name].kill("warren")
			}
			for _, name := range brokers {
				l.machines[name].warren()
			}
		}, l.clients...)
	}},
	{"the active HAProxy is killed", true, func(l *lab) {
		m := l.active()
		l.outage(func() { m.kill("haproxy") }, l.clients...)
		m.haproxy()
	}},
	{"its machine is lost", false, func(l *lab) { l.unplug(l.active()) }},
}

// unplug disconnects a machine from the network for a while.
func (l *lab) unplug(m *machine) {
	l.outage(func() { l.must(l.net.Plug(m.Host, false)) }, l.clients...)
	l.must(l.net.Plug(m.Host, true))
}
