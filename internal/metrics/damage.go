package metrics

import "github.com/warrenmq/warren/internal/integrity"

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
