package config_test

import _ "github.com/warrenmq/warren/internal/config/all" // real files have the settings of all protocols
