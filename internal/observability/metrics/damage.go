package metrics

import (
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// damage writes the metrics of damaged, repaired and lost messages.
func damage(p *Page, t integrity.Totals) {
	p.Family("warren_damage_found_total", Counter, "Messages and files of this node that were found damaged.")
	p.Labelled(float64(t.FoundMessages), "object", "message")
	p.Labelled(float64(t.FoundFiles), "object", "file")
	p.Family("warren_damage_repaired_total", Counter, "Messages and files of this node that were repaired.")
	p.Labelled(float64(t.RepairedMessages), "object", "message")
	p.Labelled(float64(t.RepairedFiles), "object", "file")
	p.Family("warren_messages_lost_total", Counter, "Messages that were given up because no copy was left.")
	p.sample("", float64(t.Lost))
	p.Family("warren_messages_possibly_lost_total", Counter, "Upper bound of further losses, whose size is unknown.")
	p.sample("", float64(t.PossiblyLost))
	p.Family("warren_losses", Gauge, "Queues and files with a loss that no operator has dismissed.")
	p.sample("", float64(t.Losses))
}

// scrubbing writes the metrics of the scrubber.
func scrubbing(p *Page, s *scrub.Scrubber) {
	bytes, completed := s.Stats()
	p.Family("warren_scrub_read_bytes_total", Counter, "Messages that the scrubber has read.")
	p.sample("", float64(bytes))
	p.Family("warren_scrub_completed_timestamp_seconds", Gauge, "End of the last complete background pass; 0: none.")
	p.sample("", float64(max(0, completed.Unix())))
}
