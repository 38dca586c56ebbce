package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/sim/simdisk"
	"github.com/warrenmq/warren/internal/sim/simnet"
)

// A server is a machine with a service manager, which starts the node whenever nothing keeps it down.
type server struct {
	*run
	name, ip string
	host     *simnet.Host
	disk     *simdisk.Disk
	clock    time.Duration // by which the wall clock is ahead

	holds   int        // faults and operations that keep the node down
	process process    // nil while the node is down
	node    *node.Node // nil unless the node has started
}

func (s *server) String() string   { return s.name }
func (s *server) nodeName() string { return s.name + "@" + s.ip }

func (s *server) others() []*server {
	return slices.DeleteFunc(slices.Clone(s.servers), func(other *server) bool { return other == s })
}

func ipOf(number int) string { return fmt.Sprint("10.0.0.", number) }

// addServer adds a server, and starts its node.
func (r *run) addServer() *server {
	r.lastServer++
	s := &server{run: r, name: fmt.Sprint("n", r.lastServer), ip: ipOf(r.lastServer)}
	s.host, s.disk = r.network.NewHost(s.ip), simdisk.New(s.name)
	s.disk.SyncTime, s.disk.WriteFailed = r.syncTime, s.afterWriteError
	r.servers = append(r.servers, s)
	s.start()
	return s
}

func hasProtocol(name string) bool {
	return slices.ContainsFunc(config.Protocols(), func(p *config.Protocol) bool { return p.Name == name })
}

func (s *server) config() *config.Config {
	lines := slices.Concat(s.settings, []string{
		"warren.node_name=" + s.nodeName(), "warren.data_dir=" + s.name, "loopback_users=none",
		"total_memory_available_override_value=8GB", "stream.listeners.tcp.1=5552",
	})
	for _, p := range config.Protocols() {
		if p.Port != "" {
			lines = append(lines, p.Name+".listeners.tcp.1="+p.Port)
		}
	}
	if hasProtocol("kafka") {
		lines = append(lines, "kafka.advertised_host="+s.ip)
	}
	if s.ram && s.name == "n2" {
		lines = append(lines, "cluster_formation.node_type=ram")
	}
	if s.nodes > 1 {
		lines = append(lines, "warren.cluster_secret=the secret of the simulation",
			fmt.Sprint("cluster_formation.target_cluster_size_hint=", s.nodes))
		for i := range s.nodes {
			lines = append(lines, fmt.Sprintf("cluster_formation.classic_config.nodes.%d=%s:25672", i+1, ipOf(i+1)))
		}
	}
	var sources config.Sources
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		sources.Flags = append(sources.Flags, config.Assignment{Where: "simulation", Key: key, Value: value})
	}
	cfg, warnings, err := sources.Load()
	if err != nil || len(warnings) > 0 {
		s.Fail(fmt.Errorf("setup: %v %v", err, warnings))
	}
	return cfg
}

// start starts the node in a new process, unless it runs or is held down.
func (s *server) start() {
	if s.process != nil || s.holds > 0 {
		return
	}
	p, booted := newProcess(), time.Now().Add(-time.Second-rand.N(time.Hour))
	m := machine.Machine{
		Network: s.host, Disk: s.disk, BootTime: func() time.Duration { return time.Since(booted) },
		Shared: true, SegmentSize: s.segmentSize, LogMax: 4 * s.segmentSize,
	}
	s.process = p
	p.SetClock(int64(s.clock))
	exit := make(chan error, 1)
	p.Go(func() { exit <- s.main(m) })
	go func() { // ends with the process, unless that is killed
		s.Notef("%s exits: %.200v", s, <-exit)
		s.kill()
		time.AfterFunc(2*time.Second, s.start)
	}()
}

// main is the program warren.
func (s *server) main(m machine.Machine) (err error) {
	cfg, logs := s.config(), logging.New()
	logs.Configure(cfg.Log)
	logs.Attach(logging.Unset, logging.Plain, func(l logging.Line) {
		s.Detailf("%s %s", s, l.Text[max(0, bytes.IndexByte(l.Text, '[')):]) // without the time
		if bytes.Contains(l.Text, []byte("> malformed ")) {                  // no fault changes the bytes on a link
			s.Fail(fmt.Errorf("protocol: %s", l.Text))
		}
	})
	n, err := node.Start(context.Background(), m, cfg, logs)
	if err != nil {
		return err
	}
	s.node = n
	<-n.Ended()
	s.node = nil
	n.Close()
	return n.Failure()
}

// kill is kill -9.
func (s *server) kill() {
	if s.process != nil {
		s.process.SetFrozen(true)
	}
	s.process, s.node = nil, nil
	s.host.CloseAll()
	s.disk.ReleaseLocks()
}

// stop is SIGTERM, and waits for the end of the process. A node that is starting or stopping already is killed.
func (s *server) stop() {
	if n, p, closed := s.node, s.process, false; n != nil {
		s.node = nil
		p.Go(func() { n.Close(); closed = true })
		for !closed && s.process == p {
			time.Sleep(10 * time.Millisecond)
		}
	}
	s.kill()
}

func (s *server) cutPower() {
	s.host.SetPower(false)
	s.kill()
	s.disk.CutPower()
}

// down ends the node with end, and keeps it down until the result is called.
func (s *server) down(end func(*server)) (up func()) {
	s.holds++
	end(s)
	return func() {
		s.holds--
		s.host.SetPower(true)
		s.start()
	}
}
