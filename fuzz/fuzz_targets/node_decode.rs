#![cfg_attr(fuzzing, no_main)]

kotoba_fuzz::program!(node_decode);
