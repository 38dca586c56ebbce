package examples_test

import (
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/hosts"
)

var remote = deployment{name: "remote", folder: "remote",
	begin: func(l *lab) {
		for _, name := range []string{"near", "far"} {
			l.machines[name].install(name + ".conf")
			l.machines[name].warren()
		}
		declare := func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
			return err
		}
		l.join("shop", "10.1.0.101", l.machines["near"].IP, true, publisher("", "orders", declare))
		l.join("depot", "10.2.0.101", l.machines["far"].IP, false, consumer("orders", declare))
	},
	whole: func(*lab) error { return nil },
	faults: []fault{
		{"the sites do not reach each other for a minute", true, func(l *lab) { l.part("near", "far") }},
		{"the far broker is killed, and started again", false, func(l *lab) { l.restart("far") }},
		{"the near broker is killed, and started again", false, func(l *lab) { l.restart("near") }},
	},
}

var sites = deployment{name: "multi-active", folder: "multi-active",
	begin: func(l *lab) {
		names := []string{"berlin", "paris", "rome"}
		l.federate(names...)
		for i, name := range names {
			ip := fmt.Sprintf("10.%d.0.101", i+1)
			l.join("reader-"+name, ip, l.machines[name].IP, false, consumer("reader", func(ch *amqp.Channel) error {
				if _, err := ch.QueueDeclare("reader", true, false, false, false, nil); err != nil {
					return err
				}
				return ch.QueueBind("reader", "#", "news", false, nil)
			}))
		}
		l.until("news from all sites is wanted at all", func() error { return l.wanted(names...) })
		for i, name := range names {
			writer := publisher("news", "today", func(*amqp.Channel) error { return nil })
			l.join("writer-"+name, fmt.Sprintf("10.%d.0.102", i+1), l.machines[name].IP, true, writer)
		}
	},
	whole: func(l *lab) error { return l.wanted("berlin", "paris", "rome") },
	faults: []fault{
		{"a site is cut off for a minute", true, func(l *lab) { l.part("berlin", "paris", "rome") }},
		{"a broker is killed, and started again", false, func(l *lab) { l.restart("rome") }},
	},
}

// wanted returns an error unless news is bound for all other sites at each of these sites.
func (l *lab) wanted(names ...string) error {
	for _, name := range names {
		if err := l.machines[name].linked(len(names) - 1); err != nil {
			return err
		}
		var bindings []struct{ Destination string }
		if err := l.machines[name].api("exchanges/%2F/news/bindings/source", &bindings); err != nil {
			return err
		} else if len(bindings) != len(names) {
			return fmt.Errorf("%s: %v", name, bindings)
		}
	}
	return nil
}

// part cuts a site off from others, for a minute in the long form. It records how long the publishers of all sites had
// to wait meanwhile, and how long it took afterwards until all sites had all messages.
func (l *lab) part(site string, others ...string) {
	var ways []hosts.Way
	for _, other := range others {
		a, b := l.machines[site].Host, l.machines[other].Host
		ways = append(ways, hosts.Way{From: a, To: b}, hosts.Way{From: b, To: a})
	}
	var publishers []*client
	for _, c := range l.clients {
		if c.publishes {
			publishers = append(publishers, c)
		}
	}
	l.outage(func() {
		l.must(l.net.Cut(ways...))
		if *only != "" {
			time.Sleep(time.Minute)
		}
	}, publishers...)
	l.must(l.net.Cut())
	l.row = append(l.row, fmt.Sprintf("%.1f s", l.catchUp().Seconds()))
}

// restart kills a site's broker and starts it again.
func (l *lab) restart(site string) {
	l.outage(func() {
		l.machines[site].kill("warren")
		l.machines[site].warren()
	}, l.clients...)
	l.row = append(l.row, fmt.Sprintf("%.1f s", l.catchUp().Seconds()))
}
