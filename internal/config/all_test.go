package config_test

import _ "github.com/warrenmq/warren/internal/config/all" // the tests of this package see all settings
