#![cfg_attr(fuzzing, no_main)]

quorate_fuzz::target!(trigger_message);
