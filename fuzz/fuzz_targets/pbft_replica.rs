#![cfg_attr(fuzzing, no_main)]

quorate_fuzz::target!(pbft_replica, CONFIGURATION);
