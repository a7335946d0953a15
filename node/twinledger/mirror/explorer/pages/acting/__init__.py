"""The work that rules leave for people: `alarms`, and in `binding` what a twin's rules wait for."""
