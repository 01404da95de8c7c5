"""Tasks find and reach each other, and visitors reach them."""
