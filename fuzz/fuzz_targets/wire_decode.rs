#![cfg_attr(fuzzing, no_main)]

kotoba_fuzz::program!(wire_decode);
