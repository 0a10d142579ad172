//! Replicas of real processes that have missed something become equal by themselves, without hints, and what that costs
//! follows what differs. With `STARLING_FULL_TESTS=1` over a million rows, and the table of figures is printed.

mod altered;
mod cost;
mod damaged_block;
mod healing;
mod large_row;
mod purging;
mod replicas;
mod steady_size;
mod time_series;
