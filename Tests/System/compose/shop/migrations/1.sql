create table visits as select 40 as count;
