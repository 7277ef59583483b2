import org.apache.logging.log4j.LogManager;
import org.slf4j.LoggerFactory;

/** A program that logs by Log4j 2 and by Logback, as their files say. */
public final class Shop {
  public static void main(String[] arguments) {
    LogManager.getLogger("shop.cart").error("no stock of \"{}\"", "tables");
    LogManager.shutdown();
    LoggerFactory.getLogger("shop.cart").error("no stock of chairs");
  }
}
