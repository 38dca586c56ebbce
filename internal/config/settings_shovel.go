package config

// shovels returns the settings for shovels that belong to no vhost. Their definitions are parsed by package shovel.
func shovels() []Setting {
	return []Setting{
		{Key: "warren.shovel.$name", Secret: true,
			Doc: "[Shovel](shovel.md#in-the-settings) that belongs to no vhost: " +
				"the same JSON object as in a shovel's parameter.",
			Set: textOf(func(c *Config, name string) *string {
				return &named(&c.Shovels, name, func(s *Shovel) *string { return &s.Name }, Shovel{}).Definition
			})},
	}
}
