package metrics

import (
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// damage writes the metrics of damaged, repaired and lost messages.
func damage(p *page, t integrity.Totals) {
	p.family("warren_damage_found_total", counter, "Messages and files of this node that were found damaged.")
	p.labelled(float64(t.FoundMessages), "object", "message")
	p.labelled(float64(t.FoundFiles), "object", "file")
	p.family("warren_damage_repaired_total", counter, "Messages and files of this node that were repaired.")
	p.labelled(float64(t.RepairedMessages), "object", "message")
	p.labelled(float64(t.RepairedFiles), "object", "file")
	p.family("warren_messages_lost_total", counter, "Messages that were given up because no copy was left.")
	p.sample("", float64(t.Lost))
	p.family("warren_messages_possibly_lost_total", counter, "Upper bound of further losses, whose size is unknown.")
	p.sample("", float64(t.PossiblyLost))
	p.family("warren_losses", gauge, "Queues and files with a loss that no operator has dismissed.")
	p.sample("", float64(t.Losses))
}

// scrubbing writes the metrics of the scrubber.
func scrubbing(p *page, s *scrub.Scrubber) {
	bytes, completed := s.Stats()
	p.family("warren_scrub_read_bytes_total", counter, "Messages that the scrubber has read.")
	p.sample("", float64(bytes))
	p.family("warren_scrub_completed_timestamp_seconds", gauge, "End of the last complete background pass; 0: none.")
	p.sample("", float64(max(0, completed.Unix())))
}
