create table if not exists visits as select 40 as count;
