package status

import (
	"runtime/metrics"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats/process"
)

// A memoryCategory is one part of the node's memory, with RabbitMQ's name for a similar part.
type memoryCategory struct {
	name  string
	bytes int64
}

// readMemory returns the parts of the node's memory, the resident memory, the memory allocated from the system, and the
// memory in use by objects.
func readMemory() (categories []memoryCategory, resident, allocated, used int64) {
	class := func(names ...string) (sum int64) {
		samples := make([]metrics.Sample, len(names))
		for i, n := range names {
			samples[i].Name = "/memory/classes/" + n + ":bytes"
		}
		metrics.Read(samples)
		for _, s := range samples {
			if s.Value.Kind() == metrics.KindUint64 {
				sum += int64(s.Value.Uint64())
			}
		}
		return sum
	}
	heap, stacks := class("heap/objects"), class("heap/stacks")
	other := class("metadata/mcache/inuse", "metadata/mspan/inuse", "metadata/other",
		"os-stacks", "profiling/buckets", "other")
	unused := class("heap/unused", "heap/free", "metadata/mcache/free", "metadata/mspan/free")
	resident = process.Read().Resident
	known := heap + stacks + other + unused
	return []memoryCategory{
		{"binary", heap}, {"other_proc", stacks}, {"other_system", other}, {"allocated_unused", unused},
		{"code", max(0, resident-known)}, {"reserved_unallocated", class("heap/released")},
	}, resident, known, heap + stacks + other
}

// unusedCategories lists parts of RabbitMQ's memory without an equivalent. These parts are reported as 0, because
// dashboards add all parts up.
var unusedCategories = []string{
	"connection_readers", "connection_writers", "connection_channels", "connection_other",
	"queue_procs", "queue_slave_procs",
	"quorum_queue_procs", "quorum_queue_dlx_procs", "stream_queue_procs", "stream_queue_replica_reader_procs",
	"stream_queue_coordinator_procs", "plugins", "metrics", "mgmt_db", "mnesia",
	"metadata_store", "metadata_store_ets", "quorum_ets", "other_ets", "msg_index", "atom",
}

func writeMemory(e *view.Encoder) {
	if !e.Object("memory") {
		return
	}
	categories, resident, allocated, used := readMemory()
	for _, s := range categories {
		e.Int(s.name, s.bytes)
	}
	for _, name := range unusedCategories {
		e.Int(name, 0)
	}
	e.String("strategy", "allocated")
	if e.Object("total") {
		e.Int("erlang", used)
		e.Int("rss", resident)
		e.Int("allocated", allocated)
		e.End()
	}
	e.End()
}

func getNodeMemory(r *rest.Request) error {
	return r.WriteObject(writeMemory)
}

// getNodeMemoryRelative returns the same numbers in percent, rounded up as in RabbitMQ.
func getNodeMemoryRelative(r *rest.Request) error {
	return r.WriteObject(func(e *view.Encoder) {
		if !e.Object("memory") {
			return
		}
		categories, _, _, _ := readMemory()
		all := int64(1)
		for _, s := range categories {
			all += s.bytes
		}
		e.Int("total", 100)
		for _, s := range categories {
			e.Int(s.name, (s.bytes*100+all-1)/all)
		}
		for _, name := range unusedCategories {
			e.Int(name, 0)
		}
		e.End()
	})
}
